# SPDX-License-Identifier: Apache-2.0
"""The examples in the guide of a store."""

import re
import subprocess
import textwrap
from pathlib import Path

from support.paths import ROOT

# Gives an example an empty mount point and the default cache directory, in its own namespace.
SANDBOX = """
mkdir -p cache; cp "$0" zcache; PATH=.:$PATH
mount --bind cache /var/cache; mount -t tmpfs none /mnt; mkdir /mnt/data
trap 'zcache umount --all' EXIT
"""
SAMPLE = {"imagenet/sample": b"sample", "runs/sample": b"sample"}


def kind_of(block):
    starts = {"{": "policy", "csi:": "volume", "serviceAccountName:": "values"}
    return next((kind for start, kind in starts.items() if block.startswith(start)), "commands")


class Guide:
    """`names` replaces the page's placeholders, such as its bucket, which must contain SAMPLE."""

    def __init__(self, page, names=None):
        self.text = Path(ROOT, f"docs/guide/{page}.md").read_text(encoding="utf-8")
        for placeholder, name in (names or {}).items():
            self.text = self.text.replace(placeholder, name)

    def blocks(self, kind):
        found = [block for block in map(textwrap.dedent, re.findall(r"(?:^    .*\n)+", self.text, re.M))
                 if kind_of(block) == kind]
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
