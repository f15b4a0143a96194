# SPDX-License-Identifier: Apache-2.0
"""`zcache locate` and the block locations of the WebHDFS gateway, which name nodes without opening files."""

import json
import os
import subprocess

import pytest
from servers.oddstore import OddStore, Pattern
from support.loopback import Nodes, owner
from support.users import AS_USER, open_place  # noqa: F401
from support.webhdfs import HdfsGateway
from support.zcache import settle

pytestmark = pytest.mark.usefixtures("idle_clock")

PIECE = 32 << 20
FILES = {f"train/{i % 2}/{i:03}": f"{i:03}".encode() * 1000 for i in range(60)}
LISTED = "--metadata-ttl", "1h"


def locate(zc, *paths, status=0):
    r = zc.run("locate", "--json", *paths)
    assert r.returncode == status, r.stderr
    return json.loads(r.stdout)


def identity(mount):
    cluster = mount.status()["cluster"]
    return {"id": cluster["id"], "node": cluster["node"]}


def downloads(store):
    return [key for method, key, *_ in store.requests if method == "GET" and key]


def start_cluster(zc, store, count, *options):
    nodes = [Nodes(zc).start(i + 1, "s3://data", *LISTED, *options, server=store) for i in range(count)]
    Nodes.meet(*nodes)
    return nodes


def test_the_owner_is_the_node_that_warming_fills(zc):
    with OddStore(FILES) as store:
        nodes = start_cluster(zc, store, 3)
        answers = [locate(zc, *map(node.join, FILES)) for node in nodes]
        settle(nodes)
        assert downloads(store) == []
        owners = [file["id"] for file in answers[0]["files"]]
        for node, answer in zip(nodes, answers):
            assert answer["mounts"] == [{"mountpoint": node.path, **identity(node)}]
            assert [(file["path"], file["id"]) for file in answer["files"]] == list(zip(map(node.join, FILES), owners))

        zc.ok("warm", "--cluster", nodes[0].join("train"))
        for node in nodes:
            cached = json.loads(zc.ok("status", "--cached", "--json", *map(node.join, FILES)).stdout)["paths"]
            assert [path["cached_files"] == 1 for path in cached] == [owner == identity(node)["id"] for owner in owners]
        zc.finish()


def test_listed_files_cost_no_request_and_a_new_version_is_located_again(zc):
    with OddStore(FILES) as store:
        node, _ = start_cluster(zc, store, 2)
        assert sum(len(names) for _, _, names in os.walk(node.path)) == len(FILES)
        before = node.requests(), len(store.requests)
        first = locate(zc, *map(node.join, FILES))
        assert (node.requests(), len(store.requests)) == before
        for name, data in FILES.items():
            store.put(name, data + b"!")
        zc.ok("refresh", "--cluster", node.path)
        assert locate(zc, *map(node.join, FILES))["files"] != first["files"]
        zc.finish()


def test_every_path_gets_its_answer_in_the_order_of_the_input(zc, tmp_path):
    for name, size in {"piece": PIECE, "pieces": PIECE + 1, 'a "b"\tü\\': 1, "empty": 0}.items():
        (tmp_path / name).touch()
        os.truncate(tmp_path / name, size)
    node = Nodes(zc).start(1, f"file://{tmp_path}", "--writable")
    Nodes.meet(node)
    alone, own = zc.mount(f"file://{tmp_path}"), identity(node)
    nobody = {"id": None, "node": None}
    for name, target in {"link": "piece", "out": "/etc", "loop": "loop"}.items():
        os.symlink(target, node.join(name))
    os.symlink(node.path, zc.work + "/entrance")
    expected = {
        node.join("piece"): own,
        alone.join("piece"): nobody,
        node.join("pieces"): nobody,
        node.join("missing"): {**nobody, "error": "No such file or directory"},
        str(tmp_path / "piece"): {**nobody, "error": "not in a zcache mount"},
        node.join('a "b"\tü\\'): own,
        node.join("empty"): own,
        node.path: {**nobody, "error": "Is a directory"},
        node.join("piece/below"): {**nobody, "error": "Not a directory"},
        node.join("link"): own,
        node.join("out"): {**nobody, "error": "the link's target is outside the mount"},
        node.join("loop"): {**nobody, "error": "Too many levels of symbolic links"},
        zc.work + "/entrance/piece": own,
        node.join("staged"): nobody,
    }
    listing = tmp_path / "list"
    listing.write_text("".join(f"{path}\r\n\n" for path in expected), encoding="utf-8")
    with open(node.join("staged"), "wb"):
        answer = locate(zc, "-f", listing, status=1)
    assert answer["files"] == [{"path": path, **rest} for path, rest in expected.items()]
    assert answer["mounts"] == [{"mountpoint": node.path, **own}, {"mountpoint": alone.path, **nobody}]

    r = zc.fails("locate", "piece", "pieces", "missing", "out", cwd=node.path, status=1,
                 words="cannot locate 2 paths, such as 'missing': No such file")
    assert r.stdout == (f"self\t{own['id']}\tn1\t{node.path}\nowner\t{own['id']}\tn1\tpiece\nowner\t-\t-\tpieces\n"
                        "error\t-\t-\tmissing\nerror\t-\t-\tout\n")


def test_a_list_of_several_requests_keeps_its_order(zc):
    names = ["/".join([letter * 200] * 4) for letter in "abcdefghijk"]
    with OddStore({name: name.encode() for name in names}) as store:
        node, _ = start_cluster(zc, store, 2)
        once = locate(zc, *map(node.join, names))["files"]
        with open(zc.work + "/list", "w", encoding="ascii") as f:
            f.writelines(node.join(name) + "\n" for name in names * 1100)  # more than 8 MiB
        assert locate(zc, "-f", f.name)["files"] == once * 1100
        zc.finish()


def test_bad_arguments(zc):
    zc.fails("locate", words="locate takes FILEs", status=2)
    zc.fails("locate", "-f", "-", words="names no paths", status=1)
    zc.fails("locate", "-f", zc.work + "/missing", words="No such file", status=1)


def test_a_failing_store_ends_the_request_at_its_first_path(zc):
    class Failing(OddStore):
        def answer(self, request):
            if "train/" not in request.key + request.query.get("prefix", ""):
                return False
            request.refuse(500, "InternalError")
            return True

    with Failing(FILES) as store:
        node = Nodes(zc).start(1, "s3://data", "--read-timeout", "1s", server=store)
        answer = locate(zc, *map(node.join, FILES), status=1)
        assert answer["mounts"][0]["id"] == identity(node)["id"]
        assert len(answer["files"]) == len(FILES)
        assert all(file["error"].startswith("cannot look up 'train/0/000'") for file in answer["files"]), answer
        zc.finish()


def test_other_users_may_locate(open_place):  # noqa: F811
    node = Nodes(open_place).start(1, f"file://{open_place.source}", "--allow-other")
    Nodes.meet(node)
    r = subprocess.run([*AS_USER, open_place.binary, "locate", "--json", node.join("sub/one")], env=open_place.env,
                       capture_output=True, check=True)
    assert json.loads(r.stdout)["files"][0]["id"] == identity(node)["id"]


def test_a_server_locates(zc, tmp_path):
    (tmp_path / "file").write_bytes(b"x")
    server = Nodes(zc).start(1, f"file://{tmp_path}", serve=True)
    Nodes.meet(server)
    assert locate(zc, server.join("file"))["files"] == [{"path": server.join("file"), **identity(server)}]


@pytest.mark.parametrize("operation", ["GETFILEBLOCKLOCATIONS", "GET_BLOCK_LOCATIONS"])
def test_block_locations_name_the_owners_and_download_nothing(zc, operation):
    def first_host(name):
        answer = gateway.json("/" + name, operation)
        if operation == "GETFILEBLOCKLOCATIONS":
            return answer["BlockLocations"]["BlockLocation"][0]["hosts"][0]
        return answer["LocatedBlocks"]["locatedBlocks"][0]["locations"][0]["hostName"]

    with OddStore({**FILES, "large": Pattern(5 * PIECE)}) as store:
        other = Nodes(zc).start(1, "s3://data", *LISTED, server=store)
        gateway = HdfsGateway(zc, "s3://data", *LISTED, "--bind", Nodes(zc).address(2), "--node-name", "n2", "--join",
                              Nodes(zc).address(1), server=store)
        Nodes.meet(other, gateway.mount)
        hosts = list(map(first_host, FILES))
        assert first_host("large") in ("n1", "n2")
        settle([other, gateway.mount])
        assert downloads(store) == []
        assert hosts == [file["node"] for file in locate(zc, *map(other.join, FILES))["files"]]
        zc.finish()


@pytest.mark.parametrize("operation", ["GETFILEBLOCKLOCATIONS", "GET_BLOCK_LOCATIONS"])
def test_each_piece_has_one_location_with_its_owner(zc, operation):
    def locations(**span):
        answer = gateway.json("/large", operation, **span)
        if operation == "GETFILEBLOCKLOCATIONS":
            return [(b["offset"], b["length"], b["hosts"]) for b in answer["BlockLocations"]["BlockLocation"]]
        return [(b["startOffset"], b["block"]["numBytes"], [host["hostName"] for host in b["locations"]])
                for b in answer["LocatedBlocks"]["locatedBlocks"]]

    nodes, size = Nodes(zc), 20 * PIECE + 5
    with OddStore({"large": Pattern(size)}) as store:
        other = nodes.start(1, "s3://data", server=store)
        gateway = HdfsGateway(zc, "s3://data", "--bind", nodes.address(2), "--node-name", "n2", "--join",
                              nodes.address(1), server=store)
        Nodes.meet(other, gateway.mount)
        found = locations()
        assert locations(offset=2 * PIECE - 1, length=2) == found[1:3]
        assert gateway.json("/large", "GETFILESTATUS")["FileStatus"]["blockSize"] == 4 * PIECE
        ids = [bytes.fromhex(identity(mount)["id"]) for mount in (other, gateway.mount)]
        with open(other.join("large"), "rb"):
            name_hash = int(other.backing_file(size)[-16:], 16)
        owners = [1 + owner(ids, name_hash, piece) for piece in range(21)]
        assert found == [(piece * PIECE, min(PIECE, size - piece * PIECE), [f"n{node}", nodes.address(node)])
                         for piece, node in enumerate(owners)]
        zc.finish()
