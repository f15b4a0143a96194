# SPDX-License-Identifier: Apache-2.0
"""The zcache command and its mounts, as tests use them."""

import ctypes
import errno
import glob
import http.client
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import threading
import time
import urllib.parse
import weakref

from servers import clouds
from servers.s3 import free_port
from support.idle_clock import Processes
from support.idle_clock import IDLE_CLOCK
from support.machine import missing, require
from support.paths import helper_library

HANG_S = 120
CRASH_SIGNALS = (signal.SIGSEGV, signal.SIGBUS, signal.SIGABRT, signal.SIGFPE, signal.SIGILL)
# By default nothing is cached on a disk that is nine tenths full, and the machine's disk may be.
NO_FREE_SPACE_RATIO = {"ZCACHE_FREE_SPACE_RATIO": "0"}
DEFAULT_FREE_SPACE_RATIO = {"ZCACHE_FREE_SPACE_RATIO": ""}


def mounts_below(folder):
    """Mount points below a folder, deepest first."""
    found = []
    with open("/proc/thread-self/mountinfo", encoding="utf-8", errors="surrogateescape") as f:
        for line in f:
            point = re.sub(r"\\([0-7]{3})", lambda m: chr(int(m.group(1), 8)), line.split(" ")[4])
            if point == folder or point.startswith(folder + "/"):
                found.append(point)
    return sorted(found, key=len, reverse=True)


def wait_for(what, seconds=60, step=0.02, message="it did not happen"):
    """Looks again after `step`, and less often once it has waited for long: a look may be a process.

    Up to HANG_S, only the time in which all processes are idle counts, so a slow machine gets more time."""
    began, idle, processes = time.monotonic(), 0, Processes()
    while True:
        value = what()
        if value:
            return value
        waited = time.monotonic() - began
        if idle > seconds or waited > max(seconds, HANG_S):
            raise AssertionError(f"{message} within {seconds} s")
        pause = max(step, min(waited / 10, 0.3))
        time.sleep(pause)
        if seconds < HANG_S / 2 and processes.are_idle():
            idle += pause


def settle(daemons):
    """Waits until these daemons have no background work left: requests to a store, merges of equal files, or transfers
    and records between nodes. Earlier releases lack some of the statistics."""
    def is_busy(status):
        peer = (status.get("cluster") or {}).get("peer", {})
        return any([status["backend"].get("in_flight"), status["cache"].get("dedup_pending"), peer.get("placing"),
                    peer.get("reuse_pending")])

    wait_for(lambda: not any(is_busy(daemon.status()) for daemon in daemons), HANG_S,
             message="the background work did not end")


def settle_proxy(proxy, daemons):
    """Like settle, and waits until the requests that a fault proxy delays have reached the store."""
    settle(daemons)
    wait_for(lambda: not proxy.stats()["active"], HANG_S, message="a request stays in the proxy")


def alive(pid):
    """Is a thread of it left? A killed process's first thread can be a zombie while others still end."""
    # A listing of /proc/PID/task can omit running threads while others exit, so use the kernel's count.
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as f:
            fields = f.read().rsplit(")", 1)[1].split()
    except OSError:
        return False
    state, threads = fields[0], int(fields[17])
    return state not in "ZX" or threads > 1


def start_time(pid):
    """When the process started, which tells it from a later one with the same pid. None if there is no such process."""
    try:
        with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as f:
            return f.read().rsplit(")", 1)[1].split()[19]
    except OSError:
        return None


class Hash(ctypes.Structure):
    _fields_ = [("low", ctypes.c_uint64), ("high", ctypes.c_uint64)]


XXH3_128 = ctypes.CFUNCTYPE(Hash, ctypes.c_char_p, ctypes.c_size_t)(("XXH3_128bits", ctypes.CDLL("libxxhash.so.0")))


def status_by_socket(point):
    """Asks root's daemon as include/zcache/control.h says -> its status, or None."""
    path = os.fsencode(point)
    digest = XXH3_128(path, len(path))
    name = point if path.startswith(b"@") else f"{digest.high:016x}{digest.low:016x}"
    with socket.socket(socket.AF_UNIX) as s:
        try:
            s.settimeout(10)
            s.connect(f"/run/zcache/{name}.sock")
            s.sendall(b"GET /v1/status HTTP/1.0\r\n\r\n")
            head, _, body = b"".join(iter(lambda: s.recv(1 << 16), b"")).partition(b"\r\n\r\n")
            return json.loads(body) if head[9:12] == b"200" else None
        except (OSError, ValueError):
            return None


class Failed(AssertionError):
    """A command that was to succeed did not."""


class Mount:
    """One mount. Its daemon's pid is known, so that a test can kill it."""

    def __init__(self, zc, source, path, cache, keep, process=None, pid_namespace=False):
        self.zc, self.source, self.path, self.cache, self.keep = zc, source, path, cache, keep
        self.process = process  # with --foreground
        self.outer_pid = None  # of a daemon in a PID namespace, where it knows itself as process 1
        if pid_namespace:
            with open(f"/proc/{process.pid}/task/{process.pid}/children", encoding="ascii") as f:
                self.outer_pid = int(f.read())
        self.pid = self.status()["pid"]
        self.over = False

    @property
    def pid(self):
        return self._pid

    @pid.setter
    def pid(self, pid):
        self._pid, self._started = pid, start_time(pid)

    def daemon_is_alive(self):
        """Unlike alive(self.pid), this is not deceived by a reused pid."""
        return start_time(self.pid) == self._started and alive(self.pid)

    def __fspath__(self):
        return self.path

    __str__ = __fspath__

    def join(self, *parts):
        return os.path.join(self.path, *parts)

    def read(self, path):
        with open(self.join(path), "rb") as f:
            return f.read()

    def read_frozen(self, store, paths):
        """Reads all of them at once while the store stands still -> {path: (error's name or None, seconds)}."""
        ended = {}

        def read(path):
            began, error = IDLE_CLOCK.now(), None
            try:
                self.read(path)
            except OSError as e:
                error = errno.errorcode[e.errno]
            ended[path] = error, IDLE_CLOCK.now() - began

        threads = [threading.Thread(target=read, args=(p,)) for p in paths]
        store.freeze()
        try:
            for t in threads:
                t.start()
            for t in threads:
                t.join(60)
        finally:
            store.thaw()
        return ended

    def status(self):
        """Tests ask thousands of times, and a process costs up to 50 ms. The command knows the other places of
        the socket, waits for an upgrade, and explains a failure."""
        status = status_by_socket(self.path) or json.loads(self.zc.ok("status", "--json", self.path).stdout)
        return {**status, "pid": self.outer_pid} if self.outer_pid else status

    def requests(self):
        """What the daemon sent to its store so far, retries included."""
        b = self.status()["backend"]
        return {k: b[k] for k in ("gets", "lists", "heads", "others")}

    def warm(self, *paths, **kw):
        return self.zc.ok("warm", *(self.join(p) for p in paths or [""]), **kw)

    def umount(self, *options):
        result = self.zc.run("umount", *options, self.path)
        if result.returncode == 0:
            self.ended()
        return result

    def ended(self, seconds=30):
        """The daemon is gone, and with it the mount, its process and (unless kept) its cache."""
        wait_for(lambda: not alive(self.pid), seconds, message=f"daemon {self.pid} did not end")
        if self.process:
            self.process.wait(seconds)
        assert self.path not in mounts_below(self.path), "the mount is still there"
        if not self.keep and not self.has_sibling():
            # Who a node of a cluster is outlives its cache.
            left = [n for n in os.listdir(self.cache) if not n.endswith(".node")]
            assert left == [], f"left in the cache: {self.left()}"
        self.over = True

    def has_sibling(self):
        """Does another mount of the test still have a cache in the same directory?"""
        return any(m is not self and m.cache == self.cache and (m.keep or not m.over) for m in self.zc.mounts)

    def left(self):
        return sorted(glob.glob(self.cache + "/**", recursive=True))[:20]

    def kill(self):
        """kill -9: no clean-up of any kind. The dead mount stays."""
        os.kill(self.pid, signal.SIGKILL)
        if self.process:
            self.process.wait(20)
        wait_for(lambda: not alive(self.pid), message="a killed daemon lives")
        self.over = True

    def has_crashed(self):
        """Did the daemon die although the test did not kill it? Such a daemon leaves a disconnected mount."""
        if self.process and -(self.process.poll() or 0) in CRASH_SIGNALS:
            return True
        if self.over or self.daemon_is_alive():
            return False
        probe = subprocess.run(["timeout", "-s", "KILL", "5", "stat", "-f", self.path], env={"LC_ALL": "C"},
                               capture_output=True, check=False)
        return b"not connected" in probe.stderr

    def backing_file(self, size):
        """Path of the only object of that size on the cache disk."""
        found = []
        for top, _, names in os.walk(self.cache):
            for name in names if "/objects" in top else []:
                try:
                    if os.path.getsize(os.path.join(top, name)) == size:
                        found.append(os.path.join(top, name))
                except FileNotFoundError:
                    pass  # it was evicted meanwhile
        [path] = found
        return path

    def view(self):
        """The folder out of which the kernel serves files alone."""
        [path] = glob.glob(self.cache + "/*/zcache-view")
        return path

    def used(self):
        """Bytes that the cache's files take on the disk. Each file counts with the smaller of two measurements,
        because a single pass could count both an evicted file and the file that got its space."""
        def size(path):
            try:
                return os.lstat(path).st_blocks * 512
            except FileNotFoundError:
                return 0

        paths = [os.path.join(top, name) for top, _, names in os.walk(self.cache) for name in names]
        first = list(map(size, paths))
        return sum(map(min, first, map(size, paths)))


class Server(Mount):
    """A daemon without a mount. Its path is its name, and it reads files through its WebHDFS gateway."""

    def read(self, path):
        connection = http.client.HTTPConnection("127.0.0.1", int(self.status()["options"]["hdfs-gateway"]), timeout=120)
        try:
            connection.request("GET", f"/webhdfs/v1/{urllib.parse.quote(path)}?op=OPEN")
            redirect = connection.getresponse()
            body = redirect.read()
            assert redirect.status == 307, body
            connection.request("GET", "/" + redirect.headers["Location"].split("/", 3)[3])
            response = connection.getresponse()
            assert response.status == 200, response.read()
            return response.read()
        finally:
            connection.close()

    def has_crashed(self):
        return not self.over and not self.daemon_is_alive()


class ServerForMount:
    """Replaces the mount of a gateway or cluster node where FUSE is missing. A test runs against a server as long as
    it needs no path in the mount, and is skipped when it asks for one."""

    @staticmethod
    def suits(options):
        of_mounts = {"--access-log", "--direct-io", "--direct-passthrough", "--kernel-view", "--max-threads",
                     "--open-cache-limit", "--passthrough", "-o"}
        return {"--s3-gateway", "--hdfs-gateway", "--bind"} & set(options) and not of_mounts & set(options)

    def __init__(self, server):
        self.server = server

    def __getattr__(self, name):
        if name in ("path", "join"):
            require("fuse")
        return getattr(self.server, name)

    def __fspath__(self):
        return self.path

    def __str__(self):
        return self.server.path


class Zcache:
    """Runs the binary; remembers what it mounted."""

    instances = weakref.WeakSet()  # for the logs of a test that has hung

    def __init__(self, binary, work):
        if not os.access(binary, os.X_OK):
            raise Failed(f"{binary} is missing: run scripts/build")
        self.binary, self.work, self.mounts, self.n = binary, work, [], 0
        self.crashes = []
        self.instances.add(self)
        self.caches = None  # the parent of the cache directories, if that is not `work`
        self.pid_namespace = False  # start each daemon as process 1 of a PID namespace, as a container does
        self.daemon_env = {}  # added to the environment of `mount` and `serve`
        self.logs = os.path.join(work, "logs")
        os.makedirs(self.logs, exist_ok=True)
        reports = os.path.join(self.logs, "sanitizer")
        self.env = {k: v for k, v in os.environ.items() if not k.startswith(("AWS_", "ZCACHE_", "SSL_CERT_"))}
        self.env["AWS_EC2_METADATA_DISABLED"] = "true"
        self.env = {**clouds.isolated(self.env), **NO_FREE_SPACE_RATIO}
        self.env["HOME"] = work  # no configuration of the person who runs the tests
        for name in ("ASAN_OPTIONS", "TSAN_OPTIONS", "UBSAN_OPTIONS"):
            self.env[name] = ":".join(filter(None, [os.environ.get(name), f"log_path={reports}"]))
        # The libraries of tests/helpers may precede AddressSanitizer's, because none of them replaces the allocator.
        self.env["ASAN_OPTIONS"] += ":verify_asan_link_order=0"

    def run(self, *args, env=None, timeout=120, prefix=(), **kw):
        r = subprocess.run([*prefix, self.binary, *map(str, args)], env={**self.env, **(env or {})},
                           stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout,
                           check=False, errors="replace", **kw)
        if -r.returncode in CRASH_SIGNALS:
            self.crashes.append(f"zcache {' '.join(map(str, args))} crashed with signal {-r.returncode}")
        return r

    def sanitizer_library(self):
        """The sanitizer's run time that the binary links, or None."""
        out = subprocess.run(["ldd", self.binary], capture_output=True, text=True, check=True).stdout
        found = re.search(r"lib[at]san\.so\S* => (\S+)", out)
        return found.group(1) if found else None

    def use_idle_clock(self):
        """Puts later daemons on the idle clock."""
        self.env.update(IDLE_CLOCK.environment(self.binary))

    def preload(self, helper):
        """Returns the LD_PRELOAD that adds a library of tests/helpers to those that the daemons have."""
        return " ".join(filter(None, [self.env.get("LD_PRELOAD"), helper_library(self.binary, helper)]))

    def _check_clock(self, m, env):
        """A test's own LD_PRELOAD, or a command that clears the environment, would drop the idle clock silently."""
        if "IDLE_CLOCK" in self.env | env:
            with open(f"/proc/{m.pid}/maps", "rb") as f:
                assert b"memfd:idle-clock" in f.read(), f"the daemon of {m.path} lacks the idle clock; use zc.preload"

    def ok(self, *args, **kw):
        r = self.run(*args, **kw)
        if r.returncode != 0:
            raise Failed(f"zcache {' '.join(map(str, args))}: status {r.returncode}\n{r.stdout}{r.stderr}"
                         f"{self.log_tail()}")
        return r

    def fails(self, *args, words=(), status=None, **kw):
        """The command fails, with a message on one or more lines that has each of the words."""
        r = self.run(*args, **kw)
        said = f"zcache {' '.join(map(str, args))}: status {r.returncode}\n{r.stdout}{r.stderr}"
        assert r.returncode not in (0, None), "it succeeded: " + said
        assert r.returncode > 0, "it crashed: " + said
        if status is not None:
            assert r.returncode == status, said
        assert r.stderr.strip(), "no message: " + said
        for word in [words] if isinstance(words, str) else words:
            assert re.search(word, r.stderr, re.I), f"no {word!r} in: {said}"
        return r

    def place(self, name=None):
        """A fresh mount point and cache folder."""
        self.n += 1
        name = name or f"m{self.n}"
        point, cache = os.path.join(self.work, name), os.path.join(self.caches or self.work, name + ".cache")
        for d in (point, cache):
            os.makedirs(d, exist_ok=True)
        return point, cache

    def _env_for_daemon(self, cache, server, env):
        """A cache on a disk that the test has made keeps the default --free-space-ratio. The size tells such a disk
        from the machine's, whereas the device number would also differ for an overlay."""
        directory = os.path.abspath(cache)
        while not os.path.exists(directory):
            directory = os.path.dirname(directory)
        own_disk = shutil.disk_usage(directory).total != shutil.disk_usage(self.work).total
        ratio = DEFAULT_FREE_SPACE_RATIO if own_disk else {}
        return {**ratio, **self.daemon_env, **(server.env() if server else {}), **(env or {})}

    def mount(self, source, *options, env=None, server=None, point=None, cache=None, keep=False,
              foreground=False, size="2GiB", prefix=()):
        """source: a source, or a list of words that name several."""
        if "fuse" in missing and ServerForMount.suits(options) and not (point or foreground or prefix):
            return ServerForMount(self.serve(source, *options, env=env, server=server, keep=keep, size=size))
        require("fuse")
        if point is None:
            point, made = self.place()
            cache = cache or made
        words = [source] if isinstance(source, str) else list(source)
        limit = ["--cache-size", size] if size else []
        options = ["--cache-dir", cache, *limit, "--log-directory", self.logs, *options]
        if keep:
            options.append("--keep-cache")
        env = self._env_for_daemon(cache, server, env)
        process = None
        if self.pid_namespace:
            foreground, prefix = True, ["unshare", "--pid", "--fork", "--kill-child", *prefix]
        if foreground:
            process = subprocess.Popen(
                [*prefix, self.binary, "mount", "--foreground", *options, *words, point],
                env={**self.env, **env}, stdin=subprocess.DEVNULL,
                stderr=open(os.path.join(self.logs, "foreground"), "ab"))
            wait_for(lambda: point in mounts_below(point) or process.poll() is not None, 60)
            assert process.poll() is None, f"the daemon ended with {process.returncode}{self.log_tail()}"
            wait_for(lambda: self.run("status", point).returncode == 0, 20,
                     message="status does not answer")
        else:
            self.ok("mount", *options, *words, point, env=env, prefix=prefix)
        m = Mount(self, source, point, cache, keep, process, self.pid_namespace)
        self.mounts.append(m)
        self._check_clock(m, env)
        return m

    def serve(self, source, *options, env=None, server=None, point=None, cache=None, keep=False, size="2GiB"):
        """Like mount, for `zcache serve`. `point` is the server's name."""
        _, fresh = self.place()
        point, cache = point or f"@s{os.getpid()}-{self.n}", cache or fresh
        words = [source] if isinstance(source, str) else list(source)
        env = self._env_for_daemon(cache, server, env)
        self.ok("serve", "--cache-dir", cache, "--cache-size", size, "--log-directory", self.logs,
                "--hdfs-gateway", free_port(), *options, *["--keep-cache"] * keep, *words, point, env=env)
        self.mounts.append(Server(self, source, point, cache, keep))
        self._check_clock(self.mounts[-1], env)
        return self.mounts[-1]

    def log_tail(self):
        out = []
        for path in sorted(glob.glob(self.logs + "/*")):
            with open(path, encoding="utf-8", errors="replace") as f:
                text = f.read()
            if text:
                out.append(f"\n--- {os.path.basename(path)}\n{text[-6000:]}")
        return "".join(out)

    def finish(self):
        """Unmounts what is left, and fails when a mount, a daemon, a cache or a report stays behind,
        or when a command or a daemon has crashed."""
        complaints = [f"daemon {m.pid} of {m.path} has crashed" for m in self.mounts if m.has_crashed()]
        for m in self.mounts:
            if not m.over:
                try:
                    r = m.umount()
                    if r.returncode != 0:
                        complaints.append(f"umount {m.path}: status {r.returncode}: {r.stderr}")
                except (AssertionError, subprocess.TimeoutExpired) as e:
                    complaints.append(f"umount {m.path}: {e}")
        for point in mounts_below(self.work):
            if not any(m.over and m.path == point for m in self.mounts):
                complaints.append(f"still mounted: {point}")
            subprocess.run(["umount", "-l", point], check=False, capture_output=True)
        for m in self.mounts:
            if m.daemon_is_alive():
                complaints.append(f"daemon {m.pid} of {m.path} lives on")
                os.kill(m.pid, signal.SIGKILL)
                wait_for(lambda pid=m.pid: not alive(pid))
            if m.keep:
                shutil.rmtree(m.cache, ignore_errors=True)
        reports = glob.glob(os.path.join(self.logs, "sanitizer*"))
        if reports:
            complaints.append("a sanitizer reported")
        complaints += self.crashes
        if complaints:
            raise Failed("\n".join(complaints) + self.log_tail())
