# SPDX-License-Identifier: Apache-2.0
"""The manual's table of special names lists exactly the patterns that the daemon treats specially."""

import os
import re
import subprocess
import sys
from pathlib import Path

from support.fragments import drop_fragments
from support.recorded_bucket import DENIED, recorded_bucket  # noqa: F401

ROOT = Path(__file__).parents[4]
SECTION = (ROOT / "docs/reference/writing.md").read_text().partition("### Special names")[2].partition("\n#")[0]
KINDS = {kind: re.findall("`(.*?)`", names) for kind, names in re.findall(r"^\| (\w+) \| (`.*?) \|", SECTION, re.M)}
LISTED = [name for names in KINDS.values() for name in names]
# The examples and conditions in the text above the table.
TEMPORARY = ["tmp_model_epoch1", "zipped01", ".tmpabcdef", "x.tmp.a1"]
ORDINARY = ["tmp_model_epoch10", "zipcodes", ".x.backup", "tmp_x_abcdef", "x.tmp.abc", "x.tmp.1-2", "x.jsonl", "x.wal"]
NAMES = LISTED + TEMPORARY + ORDINARY


def test_the_table_has_each_pattern_of_the_source_code_once():
    code = "".join((ROOT / "src/data/staging/policy" / name).read_text() for name in ("temp_names.c", "log.c"))
    literals = re.findall('"(.*?)"', re.sub(r"/\*.*?\*/", "", code, flags=re.S))
    patterns = [text for text in literals if not re.search("/|0123|abcd", text)]  # paths and sets of characters
    fixed_parts = [re.sub("^x|x$|123$|(x_)?a8Fk2q$", "", name) for name in LISTED]
    assert sorted(fixed_parts) == sorted([*patterns, ".x."])  # rsync's pattern has only single characters


def test_close_waits_for_the_store_except_with_the_listed_names(bucket):
    for name in KINDS["TensorBoard"]:
        bucket.put(name, b"first")
    m, confirmed = bucket.mount(), []
    bucket.rejections = dict.fromkeys(NAMES, DENIED)
    for name in NAMES:
        try:
            Path(m, name).write_bytes(b"data")
            confirmed.append(name)
        except PermissionError:
            continue
        finally:
            os.unlink(m.join(name))
    assert confirmed == KINDS["temporary"] + KINDS["TensorBoard"] + TEMPORARY


def test_a_kill_withholds_documents_and_publishes_binary_journals_and_events(zc, work):
    store = Path(work, "store")
    names = [name for name in NAMES if name not in KINDS["temporary"] + TEMPORARY]
    job = "import os\n"
    for directory, data in {"text": b"line\n", "binary": b"\0"}.items():
        (store / directory).mkdir(parents=True)
        job += "".join(f"os.write(os.open('{directory}/{name}', os.O_WRONLY | os.O_CREAT), {data})\n" for name in names)
    m = zc.mount(f"file://{store}", "--writable")
    subprocess.run([sys.executable, "-ISc", job + "os.kill(os.getpid(), 9)"], cwd=m.path, check=False)
    drop_fragments(m)
    assert set(os.listdir(store / "text")) == set(names) - set(KINDS["document"])
    assert set(os.listdir(store / "binary")) == {*KINDS["journal"], *KINDS["TensorBoard"], *KINDS["wandb"]}
