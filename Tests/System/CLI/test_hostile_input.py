"""Input that would exhaust the command's memory, or control its terminal."""

import json

from cluster import Refused
from pytest import mark, raises

pytestmark = mark.cluster


def test_ranges_are_counted_while_they_expand(cluster, work):
    cluster.up()
    (work / "list").write_text("".join(f"{n:x}::1-{n + 1:x}::\n" for n in range(1, 65_000)))
    with raises(Refused, match=r"list:\d{4}: the ranges up to here need \d+ networks"):
        cluster.ask("n1", "create", "address-group", "t/blocked", f"addresses=@{work}/list")


def test_json_output_escapes_control_characters(cluster):
    cluster.up()
    text = "a\u009b2J\u202eb\u007f\u00e9"
    assert cluster.request("n1", "PUT", "/v1/bridges/t/b", {"description": text})[0] < 300
    output = cluster.ask("n1", "get", "bridge", "t/b", "--json")
    assert not set(output) & set("\u009b\u202e\u007f")
    assert json.dumps(text)[1:-1] in json.dumps(json.loads(output))
