"""Named checks that end a script at the first failure."""
from cluster import Refused

passed = 0


def check(what, condition=True):
    global passed
    assert condition, what
    passed += 1
    print(f"ok      {what}", flush=True)


def refused(what, text, code, body):
    try:
        body()
    except Refused as error:
        assert text in error.text and error.code == code, f"{what}: {error}"
        return check(what)
    raise AssertionError(f"{what}: it was done")


def finish():
    print(f"{passed} passed, 0 failed")
