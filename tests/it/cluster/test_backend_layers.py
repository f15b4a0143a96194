# SPDX-License-Identifier: Apache-2.0
"""Compares the table of layers in docs/design/backends.md with the chains that running daemons have built."""

import pathlib
import re

import pytest
from support.loopback import Nodes
from support.paths import ROOT

pytestmark = pytest.mark.in_gate

TABLE = re.findall(r"^\| `([a-z-]+)` \|", pathlib.Path(ROOT, "docs/design/backends.md").read_text("utf-8"), re.M)
OF_CLUSTERS = {"listings", "notices", "peers"}
OF_WRITERS = {"alias", "attributes", "move", "confirm", "orphan"}


def logged_chains(zc, url):
    """Returns the layers of the source, from the outermost to the innermost, for each time that it was opened."""
    log = "".join(path.read_text("utf-8") for path in sorted(pathlib.Path(zc.logs).iterdir()))
    return [names.split() for names in re.findall(rf"{re.escape(url)}\S* has the layers (.*)", log)]


def table_without(*absent):
    assert set(absent) <= set(TABLE)
    return [name for name in TABLE if name not in absent]


def test_the_table_has_every_layer_of_the_code():
    code = "".join(path.read_text("utf-8") for path in pathlib.Path(ROOT, "src").rglob("*.c"))
    names = re.findall(r'struct zc_layer_ops \w+ = \{\s*(?:\.name = "(.*?)")?', code)
    assert sorted(names) == sorted(TABLE)


def test_a_writable_source_of_a_cluster_gains_the_lazy_probe_when_it_is_inherited(zc, proxy, new_bucket):
    _, server = proxy
    first, added = (f"s3://{new_bucket(server, {'sample': b'x'})}" for _ in range(2))
    node = Nodes(zc).start(1, [f"/first={first}"], "--writable", "--log-level", "debug", server=server)
    zc.ok("source", "add", "--writable", node, f"/added={added}")
    zc.ok("upgrade", "--program", zc.binary, node)
    node.pid = node.status()["pid"]
    probed = table_without("manifest", "lazy-probe")
    assert logged_chains(zc, first) == [probed, probed]
    assert sorted(logged_chains(zc, added), key=len) == [probed, table_without("manifest")]


def test_a_hub_source_of_a_cluster_has_the_manifest_loader(zc, hub):
    hub.commit("org/model", {"config.json": b"{}"})
    Nodes(zc).start(1, "hf://org/model", "--log-level", "debug", server=hub)
    assert logged_chains(zc, "hf://org/model") == [table_without(*OF_WRITERS, "rename-wait", "lazy-probe")]


def test_a_read_only_source_without_reuse_has_only_the_layers_that_always_exist(zc, tmp_path):
    zc.mount(f"file://{tmp_path}", "--no-dedup", "--log-level", "debug")
    expected = table_without(*OF_CLUSTERS, *OF_WRITERS, "rename-wait", "reuse", "manifest", "lazy-probe")
    assert logged_chains(zc, f"file://{tmp_path}") == [expected]
