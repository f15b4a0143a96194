# SPDX-License-Identifier: Apache-2.0
"""No recovery record prevents a mount, or harms the files that it does not describe."""

import os
import re
from pathlib import Path

import pytest
from servers.writestore import Refusal, WriteStore

HUGE = 2**63 - 1
MARK = "0" * 32 + "-" + "0" * 16
PATHS = ["", "/", "/a", "a/", "a//b", ".", "..", "x/../y", "n" * 256, "d/" * 3000 + "f", "%FF", "%0A", "file/below"]
FILES = [{"path": path} for path in PATHS] + [
    {"base": "nonsense"}, {"base": "e"}, {"base": "t1"}, {"sealed": HUGE}, {"sealed": 0}, {"mode": 2**32 - 1},
    {"mtime_ns": -HUGE}, {"since_ns": HUGE}, {"upload": "", "upload_path": "a//b"}, {"unknown": 1},
    *({"away": away, "span": span, "version": version, "version_size": size}
      for away, span in (("-", HUGE), ("s", 4), ("ssss", 1), ("s-", 3), ("u", 4))
      for version, size in (("", 0), ("e%22x%22", HUGE)))]
MOVES = [*((path, "target") for path in PATHS), *(("missing", path) for path in PATHS),
         ("kept", "kept"), ("kept", "kept/sub"), ("kept/sub", "kept"), ("run", "done")]


def write_record(path, fields):
    path.write_text("zcache-staged 1\n" + "".join(f"{key} {value}\n" for key, value in fields.items()) + "end\n")


@pytest.mark.sanitized
def test_a_mount_recovers_good_records_among_damaged_ones(zc):
    def refuse_writes(kind, _):
        if kind != "read":
            raise Refusal(503, "SlowDown")

    bystanders = {"file": b"file", "kept/a": b"a", "kept/sub/a": b"b"}
    with WriteStore(bystanders | {"run/model": b"model", "run/logs//": b"", "run/": b"bytes", "done/": b""}) as store:
        store.before = refuse_writes
        m = zc.mount("s3://bucket", "--writable", "--write-back", server=store, keep=True)
        Path(m, "saved").write_bytes(b"\0saved")
        m.kill()
        [record] = Path(m.cache).rglob("*.rec")
        source = {"source": re.search("^source (.*)", record.read_text(), re.M)[1]}
        for number, fields in enumerate(FILES):
            record.with_name(f"{number:012}.data").write_bytes(b"data")
            write_record(record.with_name(f"{number:012}.rec"),
                         source | {"path": f"f{number}", "safe": 1, "synced": 1, "mark": MARK} | fields)
        for number, (old, new) in enumerate(MOVES):
            write_record(record.with_name(f"a{number:011}.move"), source | {"path": old, "to": new})
        record.with_name("b00000000000.move").write_bytes(b"")
        record.with_name("b00000000001.move").mkdir()

        store.before = lambda *_: None
        m = zc.mount("s3://bucket", "--writable", "--write-back", server=store, point=m.path, cache=m.cache, keep=True)
        assert m.read("saved") == b"\0saved" and m.read("done/model") == b"model" and "kept" in os.listdir(m)
        zc.ok("staged", "list", m)
        assert m.umount().returncode == 1  # some files are quarantined
        m.ended()
        recovered = {"saved": b"\0saved", "done/logs//": b"", "done/": b"bytes"}
        assert (bystanders | recovered).items() <= store.contents().items()
