# SPDX-License-Identifier: Apache-2.0
"""What a person sees of the commands: progress on a terminal and in a pipe, and what is installed."""

import fcntl
import glob
import http.server
import json
import os
import pty
import re
import shutil
import signal
import socketserver
import struct
import subprocess
import tempfile
import termios
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from servers import s3
from support.kubelet import K8S, Node
from support.paths import ROOT
from support.zcache import alive, mounts_below, wait_for

pytestmark = pytest.mark.in_default

FRAME = re.compile(r"(\d+) of (?:at least )?(\d+) files, ")


def on_terminal(zc, columns, *args):
    """Runs the command with stderr on a terminal -> (what the terminal got, stdout)."""
    master, slave = pty.openpty()
    fcntl.ioctl(slave, termios.TIOCSWINSZ, struct.pack("HHHH", 24, columns, 0, 0))
    p = subprocess.Popen([zc.binary, *args], env=zc.env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
                         stderr=slave, text=True)
    os.close(slave)
    got = b""
    while True:
        try:
            block = os.read(master, 65536)
        except OSError:  # EIO: the command has ended
            break
        got += block
    os.close(master)
    out = p.stdout.read()
    assert p.wait(60) == 0, (got, out)
    return got.decode(), out


def counts(frames):
    """Files done and files found in each, neither of which ever goes back."""
    found = [tuple(map(int, FRAME.search(f).groups())) for f in frames]
    assert found == sorted(found) and all(done <= of for done, of in found), found
    assert found == sorted(found, key=lambda c: c[1]), found
    return found


def test_progress_of_warm(zc, proxy, stores, tree):
    """A bar on a terminal, as wide as that is; now and then a line in a pipe; a summary on stdout."""
    p, server = proxy
    bucket = stores.bucket(server, "tree", tree[0])
    # Without --frozen, the warning about cached listings would follow the progress.
    m = zc.mount(f"s3://{bucket}", "--frozen", server=server, env={"AWS_ENDPOINT_URL": p.url})
    os.listdir(m.join("many"))
    p.delay(190)  # 30 files one after the other: longer than the five seconds between two lines
    results = {}

    def terminal(columns, *folders):
        results[columns] = on_terminal(zc, columns, "warm", "--parallel", "1", *map(m.join, folders))

    threads = [threading.Thread(target=terminal, args=(columns, folder))
               for columns, folder in ((120, "many/0"), (40, "many/1"))]
    for t in threads:
        t.start()
    piped = zc.ok("warm", "--parallel", "1", m.join("many/2"))
    for t in threads:
        t.join(60)

    for columns in (120, 40):
        screen, out = results[columns]
        assert screen.endswith("\r\033[K"), "the bar stays behind"
        assert "\n" not in screen
        frames = [f for f in re.findall(r"\r([^\r]*)\033\[K", screen) if f]
        assert len(frames) >= 2 and all(len(f) < columns for f in frames), frames
        assert counts(frames)[-1][0] > 0, frames
        assert re.match(r"warmed 30 files, .* fetched .*\n$", out), out
    assert re.search(r"\r\[[#.]{5,30}\] \d+ of ", results[120][0])
    assert "[#" not in results[40][0], "no room for a bar"

    assert "\r" not in piped.stderr and "\033" not in piped.stderr
    lines = piped.stderr.splitlines()
    assert lines, "nothing in more than five seconds"
    counts(lines)
    assert re.match(r"warmed 30 files, .*\n$", piped.stdout), piped.stdout


def test_lists_of_other_programs(zc, tree, work):
    """Lines that end as on Windows, a byte order mark, quotes; UTF-16 is named."""
    m = zc.mount(f"file://{tree[0]}")
    path = os.path.join(work, "list")
    text = f"\ufeff{m.path}/one\r\n\r\n\"{m.path}/with space/and %20 percent/a+b\"\r\n'{m.path}/page'"
    with open(path, "w", encoding="utf-8", newline="") as f:
        f.write(text)
    assert zc.ok("warm", "-f", path).stdout.startswith("warmed 3 files")
    with open(path, "w", encoding="utf-16", newline="") as f:
        f.write(text)
    zc.fails("warm", "-f", path, words="saved as UTF-16: save it as UTF-8")


def test_a_list_that_is_longer_than_a_request(zc, work):
    """The daemon takes 16 MiB at a time. No path is lost where the list is cut."""
    source, path = os.path.join(work, "deep"), os.path.join(work, "deep.txt")
    folder = "/".join(["d" * 250] * 14)
    os.makedirs(f"{source}/{folder}")
    for name in ("often", "last"):
        with open(f"{source}/{folder}/{name}", "w", encoding="ascii") as f:
            f.write("x")
    m = zc.mount(f"file://{source}")
    with open(path, "w", encoding="ascii") as f:
        f.write(f"{m.path}/{folder}/often\n" * 4999 + f"{m.path}/{folder}/last\n")
    assert zc.ok("warm", "-f", path).stdout.startswith("warmed 5,000 files")
    assert m.status()["cache"]["complete"] == 2


def test_lists_with_blanks(zc, work):
    """They are a part of a path only where such a file exists."""
    source, path = os.path.join(work, "blanks"), os.path.join(work, "blanks.txt")
    os.mkdir(source)
    for name in ("a", "b ", "c"):
        with open(os.path.join(source, name), "w", encoding="utf-8") as f:
            f.write("x")
    m = zc.mount(f"file://{source}")
    with open(path, "w", encoding="utf-8") as f:
        f.write(f"{m.path}/a  \n   \n{m.path}/b \n\t{m.path}/c\n")
    assert zc.ok("warm", "-f", path).stdout.startswith("warmed 3 files")


@pytest.mark.usefixtures("idle_clock")
def test_warm_says_why_the_store_is_away(zc, own_server, new_bucket):
    """The failure of a file has a word of the kernel's only."""
    bucket = new_bucket(own_server, {"a": b"x", "b": b"y"})
    m = zc.mount(f"s3://{bucket}", "--read-timeout", "2s", server=own_server)
    assert sorted(os.listdir(m.path)) == ["a", "b"]
    own_server.kill()
    zc.fails("warm", m.path, words=["[ab]: ", "check --endpoint-url"])


@pytest.mark.usefixtures("idle_clock")
def test_warm_names_the_failed_file_while_another_source_is_down(zc, own_server, new_bucket, tmp_path):
    bucket = new_bucket(own_server, {"a": b"x"})
    (tmp_path / "big").write_bytes(bytes(40 << 20))
    m = zc.mount([f"/s3=s3://{bucket}", f"/dir=file://{tmp_path}"], "--read-timeout", "2s", server=own_server,
                 size="20MiB")
    assert os.listdir(m.join("s3")) == ["a"]
    own_server.kill()
    zc.fails("warm", m.join("s3/a"), words="check --endpoint-url")
    zc.fails("warm", m.join("dir/big"), words="big: 40.0 MiB is larger than the cache")


def names_in(value):
    """The names of all that is in a JSON value, but for options, which are in other pages."""
    found = set()
    for v in value if isinstance(value, list) else []:
        found |= names_in(v)
    for k, v in value.items() if isinstance(value, dict) else []:
        found |= {k} | (names_in(v) if k != "options" else set())
    return found


def test_json_is_described(zc, tree, stores, new_bucket):
    """Each name that status prints is in its page, and the page has no others."""
    point, cache = zc.place()
    port = s3.free_port()
    m = zc.mount(f"file://{tree[0]}", "--bind", f"127.0.0.1:{port}", "--peer-port", str(s3.free_port()),
                 "--open-cache-limit", "0", "--writable", "--hdfs-gateway", str(s3.free_port()), point=point,
                 cache=cache)
    zc.ok("pin", m.join("many/0"))
    printed = names_in(m.status())
    printed |= names_in(json.loads(zc.ok("status", "--cluster", "--cached", "--json", m.path).stdout))
    printed |= names_in(json.loads(zc.ok("status", "--json", m.join("many/0/f0000.bin")).stdout))
    printed |= names_in(json.loads(zc.ok("status", "--json", "--cached", m.join("many/0")).stdout))
    with open(saved := zc.work + "/saved.json", "w", encoding="ascii") as f:
        json.dump(m.status(), f)
    printed |= names_in(json.loads(zc.ok("status", "--json", "--since", saved, m.path).stdout))
    store = stores.get("versitygw")
    locking = zc.mount(f"s3://{new_bucket(store)}", "--writable", "--global-locks", server=store)
    with open(locking.join("a.lock"), "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        printed |= names_in({"locks": locking.status()["locks"]})
    with Node(zc, store.url) as node:
        attributes = {"source": f"s3://{new_bucket(store)}", "endpoint-url": store.url, K8S + "pvc/name": "runs"}
        keys = {"AWS_ACCESS_KEY_ID": s3.ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": s3.SECRET_KEY}
        node.publish(node.volume(attributes, keys, claim="pvc-1"))
        printed |= names_in(json.loads(zc.ok("status", "--json", node.point).stdout)["sources"])
    with open(os.path.dirname(zc.binary) + "/man/zcache-status.1", encoding="ascii") as f:
        text = f.read()
    page = text[text.index(".SH JSON"):text.index(".SH SEE ALSO")]
    lines = [line for line in page.splitlines() if re.match(r"\.(B|BR|RB|BI) ", line)]
    lines += [".B " + words for words in re.findall(r"\\fB(.*?)\\fR", page)]
    bold = {w for line in lines for w in re.findall(r"(?<![\\\w(-])[a-z]\w*(?![\w(]|\\-)", line[3:])}
    # Values, commands, joining words, and what there is only when something failed or a large file is loading.
    other = {"on", "in", "alive", "suspect", "dead", "left", "zcache", "free", "warm", "and", "since_s", "error",
             "alone", "or", "split", "bytes_per_s", "left_s", "threads", "filling", "degraded",
             "last_foreign_response", "age_s", "paused_s", "reason", "upload_error"}
    other |= {"awaited", "held", "lost", "holder"}  # a lock file's states, and another mount's host
    other |= {"from", "to", "elapsed_s", "phase", "keys", "done"}  # only during a directory rename
    printed.discard("hidden_writers")  # only in containers; the page describes it in prose
    assert printed - bold == set(), "not in the page"
    assert bold - printed - other == set(), "not printed"
    assert m.status()["options"]["open-cache-limit"] == 0
    assert m.path in [v["mountpoint"] for v in json.loads(zc.ok("list", "--json").stdout)]
    assert "the store has all files" in zc.ok("staged", "list", m).stdout


@pytest.mark.extended
def test_a_daemon_that_stands_still(zc, tree):
    """Each command about it ends by itself and names the process, and --force ends that. Other mounts are shown."""
    still, well = (zc.mount(f"file://{tree[0]}") for _ in range(2))
    os.kill(still.pid, signal.SIGSTOP)
    silent = rf"the daemon \(process {still.pid}\) does not answer"
    point = still.path
    calls = [["status", point], ["umount", point], ["umount", point + "/."], ["warm", point], ["free", point],
             ["source", "list", point], ["staged", "list", point], ["status", point + "/many"]]
    with ThreadPoolExecutor(len(calls) + 1) as pool:
        listed = pool.submit(zc.run, "status", timeout=60)
        list(pool.map(lambda c: zc.fails(*c, words=silent, timeout=60), calls))
        r = listed.result()
    assert r.returncode == 1 and re.search(f"{point}: {silent}", r.stderr), r.stderr
    assert f" at {well.path}\n" in r.stdout
    assert f"in use by process {still.pid}\n" in zc.ok("cache", "list", "--cache-dir", still.cache).stdout
    zc.ok("umount", "--force", point, timeout=60)
    assert mounts_below(point) == []
    wait_for(lambda: not alive(still.pid), message="the daemon lives")
    still.over = True


class Told(http.server.BaseHTTPRequestHandler):
    """A daemon that says what it is told to."""
    said = b""

    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", str(len(self.said)))
        self.end_headers()
        self.wfile.write(self.said)

    def address_string(self):
        return "unix"

    def log_message(self, *_):
        pass


def test_status_suggests_frozen(zc, tree):
    """After a day in which nothing has changed."""
    m = zc.mount(f"file://{tree[0]}")
    status = m.status()
    m.umount()
    folder = tempfile.mkdtemp(prefix="zcache-run-", dir="/var/tmp")
    with socketserver.ThreadingUnixStreamServer(folder + "/x.sock", Told) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        for unchanged, changes, shown in ((90000, {}, True), (80000, {}, False), (90000, {"read_only": False}, False),
                                          (90000, {"kernel_view": "on"}, False)):
            status["vfs"]["unchanged_s"] = unchanged
            Told.said = json.dumps({**status, **changes}).encode()
            out = zc.run("status", env={"ZCACHE_RUN_DIR": folder}).stdout
            assert ("--frozen makes reading faster" in out) == shown, out
        server.shutdown()
    shutil.rmtree(folder)


def test_output_that_cannot_be_written(zc, tree):
    m = zc.mount(f"file://{tree[0]}")
    for args in ["status", "--json", m.path], ["mount", "--help"]:
        r = subprocess.run(["sh", "-c", 'exec "$@" > /dev/full', "sh", zc.binary, *args], env=zc.env, text=True,
                           stderr=subprocess.PIPE, check=False)
        assert r.returncode == 1 and "No space left" in r.stderr, (args, r)


def test_scripts_that_are_called_wrongly(work):
    """They say so before they do anything."""
    root = ROOT
    for script, args, words in (("quickstart", ["s3:/typo", work], "is not a source"),
                                ("quickstart", ["file:///no/such/folder", work], "is not a directory"),
                                ("package", ["--deb"], "unknown argument: --deb")):
        r = subprocess.run([f"{root}/scripts/{script}", *args], capture_output=True, text=True, timeout=60, check=False)
        assert r.returncode == 1 and words in r.stderr and "\033" not in r.stderr, r


def manual_pages():
    return ["SECURITY.md", "examples/demo", *glob.glob("examples/*.*", root_dir=ROOT),
            *glob.glob("docs/**/*.*", root_dir=ROOT, recursive=True)]


def test_scripts_install(zc, work):
    """The command of quickstart with its helpers, and nothing is left once it is removed."""
    root = ROOT
    copy, dest = os.path.join(work, "copy"), os.path.join(work, "dest")
    os.makedirs(copy + "/build")
    for name in ("scripts", "man", "docs", "examples", "SECURITY.md", "completions", "deploy"):
        os.symlink(f"{root}/{name}", f"{copy}/{name}")
    shutil.copy(zc.binary, copy + "/build/zcache")
    shutil.copytree(os.path.dirname(zc.binary) + "/man", copy + "/build/man")

    def install(*args):
        subprocess.run(["bash", "-c", 'cd "$0" && scripts/install "$@"', copy, *args], check=True, timeout=60,
                       env={**os.environ, "DESTDIR": dest}, stdout=subprocess.DEVNULL)
        return {os.path.relpath(os.path.join(top, n), dest) for top, _, names in os.walk(dest) for n in names}

    for _ in range(2):
        found = install()
        assert {"usr/local/bin/zcache", "usr/local/share/man/man1/zcache.1", "sbin/mount.zcache", "sbin/umount.zcache",
                "sbin/umount.fuse.zcache", "usr/local/share/bash-completion/completions/zcache",
                "usr/local/share/man/man1/zcache-status.1", "usr/local/lib/systemd/system/zcache@.service"} <= found
        assert {f"usr/local/share/doc/zcache/{page}" for page in manual_pages()} <= found
    assert install("--remove") == set()
    assert not os.path.exists(dest + "/usr/local/share/doc/zcache")


# The file of a shell's completion, and how to ask for what it offers. zsh has its functions for that in a line
# editor only, so that here some stand for them which print the words that fit.
SHELLS = {
    "bash": ("zcache", '. "$0"; COMP_WORDS=(zcache "$@"); COMP_CWORD=$#; _zcache; printf "%s\\n" "${COMPREPLY[@]}"'),
    "zsh": ("_zcache", 'fits() { print -l -- ${(M)${(P)1}:#${words[CURRENT]}*} }; compadd() { fits $2 }; '
                       '_describe() { fits $2 }; _normal() { : }; words=(zcache "$@"); CURRENT=$#words; . "$0"'),
    "fish": ("zcache.fish", 'source $argv[1]; complete -C "zcache $argv[2..-1]"'),
}


@pytest.mark.parametrize("typed,offered", [
    (["s"], ["source", "status", "staged", "serve", "snapshot"]),
    (["mount", "--metadata-t"], ["--metadata-ttl"]),
    (["mount", "--passthrough", "o"], ["off"]),
    (["mount", "--io-uri"], []),
    (["run", "--no-forw"], ["--no-forward-signals"]),
    (["run", "--metadata-t"], ["--metadata-ttl"]),
    (["run", "--passthrough", "a"], ["auto"]),
    (["run", "s3://bucket", "/mnt", "--", "true", "--metadata-t"], []),
    (["umount", "--d"], ["--drain"]),
    (["locate", "--j"], ["--json"]),
])
@pytest.mark.parametrize("shell", SHELLS)
@pytest.mark.extended  # needs zsh and fish
def test_completion(zc, work, shell, typed, offered):
    """The shells offer what the help lists."""
    root = ROOT
    os.symlink(os.path.abspath(zc.binary), work + "/zcache")
    file, script = SHELLS[shell]
    out = subprocess.run([shell, "-c", script, f"{root}/completions/{file}", *typed], check=True, capture_output=True,
                         text=True, env={**zc.env, "PATH": f"{work}:{os.environ['PATH']}"}, timeout=60,
                         cwd=work).stdout
    assert sorted(line.partition("\t")[0].partition(":")[0] for line in out.strip().splitlines()) == sorted(offered)


def test_install(zc, work):
    """Program, helper, pages, licences and header are put in their places, and nothing of libfuse is."""
    build = os.path.dirname(os.path.abspath(zc.binary))
    root = ROOT
    options = {o["name"]: o["value"] for o in json.loads(subprocess.run(
        ["meson", "introspect", build, "--buildoptions"], capture_output=True, text=True, check=True).stdout)}
    dest = os.path.join(work, "dest")
    subprocess.run(["meson", "install", "-C", build, "--no-rebuild", "--skip-subprojects", "--destdir", dest],
                   check=True, stdout=subprocess.DEVNULL, timeout=120)
    prefix = options["prefix"]
    names = {"bin": options["bindir"], "sbin": options["sbindir"], "man": options["mandir"],
             "doc": options["datadir"] + "/doc/zcache", "include": options["includedir"],
             "completion": options["datadir"] + "/bash-completion/completions", "zsh": options["datadir"] + "/zsh",
             "fish": options["datadir"] + "/fish", "systemd": "lib/systemd/system"}
    helpers = ["mount.zcache", "umount.zcache", "umount.fuse.zcache"]
    where = {k: os.path.join(prefix, v) for k, v in names.items()}
    expected = {where["bin"] + "/zcache", *(f"{where['sbin']}/{h}" for h in helpers), where["completion"] + "/zcache",
                where["include"] + "/zcache/control.h", where["doc"] + "/LICENSE",
                where["zsh"] + "/site-functions/_zcache", where["fish"] + "/vendor_completions.d/zcache.fish",
                *(f"{where['systemd']}/{s}.service" for s in ("zcache@", "zcache-keeper", "zcache-metrics"))}
    for page in [*glob.glob(root + "/man/*.[1-9]"), "zcache-status.1"]:
        name = os.path.basename(page)
        expected.add(f"{where['man']}/man{name[-1]}/{name}")
    expected.update(f"{where['doc']}/{page}" for page in manual_pages())
    expected.update(f"{where['doc']}/examples/zcache/{name}" for name in os.listdir(root + "/python/src/zcache")
                    if name != "__pycache__")
    for licence in os.listdir(root + "/LICENSES"):
        expected.add(f"{where['doc']}/LICENSES/{licence}")
    found = {os.path.join("/", os.path.relpath(os.path.join(top, n), dest))
             for top, _, files in os.walk(dest) for n in files}
    assert found == expected
    assert {os.readlink(f"{dest}{where['sbin']}/{h}") for h in helpers} == {where["bin"] + "/zcache"}
    program = dest + where["bin"] + "/zcache"
    said = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    assert said.startswith("zcache ")
