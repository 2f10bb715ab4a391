"""Reads and runs the commands of the Kubernetes installation guide."""
import re
import shlex

from cluster import Refused
from harness.markdown import code_blocks
from testbed import ROOT, run, until

PAGE = ROOT / "docs/how-to/kubernetes.md"
# A command with its here-document, or with its continuation lines.
COMMAND = re.compile(r"^[^\n]*<<END\n.*?^END$|^(?:[^\n]*\\\n)*[^\n]+", re.MULTILINE | re.DOTALL)


def kubeadm_command() -> str:
    [command] = re.findall(r"`(kubeadm init[^`]*)`", PAGE.read_text())
    return command


def block(marker: str, replacements: dict[str, str] | None = None) -> str:
    """The only code block that contains `marker`. The replacements are those that a reader would make for another site."""
    [text] = [block.text for block in code_blocks(PAGE) if marker in block.text]
    for old, new in (replacements or {}).items():
        assert old in text, f"{PAGE} no longer has `{old}` in the block with `{marker}`"
        text = text.replace(old, new)
    return text


def commands(marker: str, replacements: dict[str, str] | None = None) -> list[str]:
    return COMMAND.findall(block(marker, replacements))


def shell(command: str) -> str:
    """Runs a command in the reader's shell, which is in the source tree and has the guide's alias."""
    [alias] = [line for line in commands("helm install") if line.startswith("alias ")]
    return run("bash", "-e", "-O", "expand_aliases", "-c", f"cd {shlex.quote(str(ROOT))}\n{alias}\n{command}")


def fails(command: str) -> bool:
    try:
        shell(command)
    except Refused as error:
        # Not an error of kubectl itself.
        return "command terminated with exit code" in error.text
    return False


def follow(marker: str, replacements: dict[str, str] | None = None) -> str:
    """Runs a block of the guide, and returns its output. A reader is slower than this, so commands that only look may be repeated."""
    outputs = []
    for command in commands(marker, replacements):
        if command.endswith("# fails"):
            until(lambda command=command: fails(command), f"the failure of `{command}`")
        elif command.startswith(("kubectl exec", "kubectl wait", "selvage")):
            outputs.append(until(lambda command=command: shell(command), f"`{command}`"))
        else:
            outputs.append(shell(command))
    print(*outputs, sep="\n")
    return "\n".join(outputs)
