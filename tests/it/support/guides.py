# SPDX-License-Identifier: Apache-2.0
"""The code blocks of the manual."""

import re
import subprocess
from pathlib import Path

from support.paths import ROOT, cover

EMPTY_MNT_AND_CACHE = cover("/var/cache", "--bind cache") + cover("/mnt")
# Gives an example an empty mount point and the default cache directory, in its own namespace.
SANDBOX = f"""
mkdir -p cache; cp "$0" zcache; PATH=.:$PATH
{EMPTY_MNT_AND_CACHE}
mkdir /mnt/data
trap 'zcache umount --all' EXIT
"""
SAMPLE = {"imagenet/sample": b"sample", "runs/sample": b"sample"}
OPTION_LINK = re.compile(r"\[(`[^`]*`)\]\(\.\./reference/options\.md#[\w-]+\)")
# kind of block -> its language and its first characters
KINDS = {"commands": ("sh", ""), "python": ("python", ""), "policy": ("json", ""), "volume": ("yaml", "csi:"),
         "values": ("yaml", "serviceAccountName:")}


def code_blocks(text, *languages):
    """Returns the contents of the fenced blocks that have one of these languages."""
    return [code for language, code in re.findall(r"^```(\w+)\n(.*?)^```$", text, re.M | re.S) if language in languages]


class Guide:
    """`names` replaces the page's placeholders, such as its bucket, which must contain SAMPLE. In `text`, options
    have no links."""

    def __init__(self, page, names=None):
        self.text = Path(ROOT, f"docs/guide/{page}.md").read_text(encoding="utf-8")
        self.text = OPTION_LINK.sub(r"\1", self.text)
        for placeholder, name in (names or {}).items():
            self.text = self.text.replace(placeholder, name)

    def blocks(self, kind):
        language, start = KINDS[kind]
        found = [block for block in code_blocks(self.text, language) if block.startswith(start)]
        assert found, kind
        return found

    def assert_lists_errors(self, messages):
        """Each row of the table of errors must quote the message at its position."""
        quoted = re.findall(r"^\| `(.*?)`", self.text.partition("## Errors")[2], re.M)
        for words, message in zip(quoted, messages, strict=True):
            assert words in message


def run_commands(zc, block, env):
    """Runs an example in the test's directory, and reads what it has mounted. NAME=... keeps the value in `env`."""
    script = SANDBOX + re.sub(r"(\w+)=\.\.\.", r"\1=$\1", block)
    if "zcache mount" in block:
        script += "grep -x sample /mnt/data/sample"
    result = subprocess.run(["unshare", "-m", "bash", "-exc", script, zc.binary], cwd=zc.work, env={**zc.env, **env},
                            capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
