# SPDX-License-Identifier: Apache-2.0
"""Every JSON field that a release printed is still there, with the same type. To add the fields of a release:

    RECORD_FIELDS=1 ZCACHE=/path/to/released/zcache pytest upgrade/test_json_fields.py"""

import json
import lzma
import os
import pathlib
import re

import pytest
from servers import s3
from support.loopback import Nodes

RECORDED = pathlib.Path(__file__).with_name("json_fields")
COMMANDS = ["status MOUNT", "status FILE", "status --cached MOUNT", "status --cluster MOUNT", "source list MOUNT",
            "staged list MOUNT", "cache list --cache-dir CACHE", "top -n1 -i100ms", "list"]
RETIRED = re.compile(r"\.(io.uring|peer\.(hedges|hot|replicas)):")  # the upgrade notes name these
TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "array", dict: "object"}


def fields(value, path=""):
    if value is not None:
        yield f"{path or '.'}:{TYPES[type(value)]}"
    if isinstance(value, dict):
        for name, member in value.items():
            yield from fields(member, f"{path}.{name}")
    elif isinstance(value, list):
        for element in value:
            yield from fields(element, path + "[]")


@pytest.mark.parametrize("scene", ["one-source", "two-sources", "cluster", "writable-gateway"])
def test_released_fields_remain(zc, stores, new_bucket, scene):
    store = stores.get("versitygw")
    source = f"s3://{new_bucket(store, {'a/file': b'a', 'b/file': b'b'})}"
    options = {"cluster": ["--bind", Nodes(zc).address(1)],
               "writable-gateway": ["--writable", "--hdfs-gateway", s3.free_port()]}.get(scene, [])
    mount = zc.mount([f"/a={source}/a", f"/b={source}/b"] if scene == "two-sources" else source, *options, server=store)
    mount.warm()
    words = {"MOUNT": mount, "FILE": mount.join("b/file"), "CACHE": mount.cache}
    found = set()
    for command in COMMANDS:
        output = zc.run(*(words.get(word, word) for word in command.split()), "--json").stdout
        found |= {f"{command} {field}" for field in fields(json.loads(output or "null"))}
    path = RECORDED / f"{scene}.xz"
    released = set(lzma.decompress(path.read_bytes()).decode().splitlines()) if path.exists() else set()
    if os.environ.get("RECORD_FIELDS"):
        path.write_bytes(lzma.compress("\n".join(sorted(released | found)).encode()))
    else:
        missing = sorted(field for field in released - found if not RETIRED.search(field))
        assert released and not missing, "\n".join(missing)
