# SPDX-License-Identifier: Apache-2.0
"""The parts of the machine that the bench handles: its tools, the page cache, servers and mounts."""

import ctypes
import json
import mmap
import os
import shutil
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
TESTS = os.path.dirname(HERE)
sys.path.insert(0, TESTS)

from servers import s3  # noqa: E402  pylint: disable=wrong-import-position

SERVER_HOST = "10.201.0.2"  # of the shaped link

# Starts a daemon without root. An ordinary user cannot set the kernel's read-ahead.
USER_NAMESPACE = ["unshare", "-Urm", "sh", "-c", 'mount -Br "$0" "$0" && exec "$@"', "/sys/devices/virtual/bdi"]


class BenchError(Exception):
    """Something that ends the bench, in words."""


def run(command, **options):
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True,
                          check=False, **options)
    if done.returncode:
        said = (done.stderr or done.stdout).strip() or f"status {done.returncode}"
        raise BenchError(f"{' '.join(map(str, command[:4]))} ...: {said[-2000:]}")
    return done.stdout


class Tools:
    """The C programs of the bench, compiled for this run."""

    def __init__(self, folder):
        cc = os.environ.get("CC") or "cc"
        flags = ["-std=gnu23", "-D_GNU_SOURCE", "-O2", "-Wall", "-Wextra", "-Wno-unused-parameter",
                 "-pthread"]
        self.rawget_exe = os.path.join(folder, "rawget")
        self.readers_exe = os.path.join(folder, "readers")
        self.rawput_exe = os.path.join(folder, "rawput")
        self.writers_exe = os.path.join(folder, "writers")
        run([cc, *flags, "-o", self.rawget_exe, os.path.join(HERE, "rawget.c"),
             os.path.join(HERE, "sign.c"), "-lcurl", "-lcrypto", "-lxxhash"])
        run([cc, *flags, "-o", self.readers_exe, os.path.join(HERE, "readers.c"), "-lxxhash"])
        run([cc, *flags, "-o", self.rawput_exe, os.path.join(HERE, "rawput.c"),
             os.path.join(HERE, "sign.c"), "-lcurl", "-lcrypto"])
        run([cc, *flags, "-o", self.writers_exe, os.path.join(HERE, "writers.c")])

    def readers(self, *arguments):
        return json.loads(run([self.readers_exe, *map(str, arguments)]))

    def rawget(self, server, *arguments, prefix=()):
        return json.loads(run([*prefix, self.rawget_exe, *map(str, arguments)],
                              env={**os.environ, **server.env()}))

    def rawput(self, server, *arguments, prefix=()):
        return json.loads(run([*prefix, self.rawput_exe, *map(str, arguments)],
                              env={**os.environ, **server.env()}))

    def writers(self, *arguments):
        return json.loads(run([self.writers_exe, *map(str, arguments)]))


class Program:
    """A program that reads a folder in epochs and keeps its files open between them."""

    def __init__(self, script, *arguments):
        self.process = subprocess.Popen(  # pylint: disable=consider-using-with
            [sys.executable, os.path.join(TESTS, script), *map(str, arguments)],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.epochs = 0

    def epoch(self):
        """What it says of its next epoch."""
        if self.epochs:
            self.process.stdin.write("\n")
            self.process.stdin.flush()
        self.epochs += 1
        line = self.process.stdout.readline()
        if not line:
            raise BenchError(f"{' '.join(self.process.args)} ended early")
        return json.loads(line)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()


def drop_pages():
    """The page cache goes; names and inodes stay, as they do where memory is short of pages only."""
    os.sync()
    with open("/proc/sys/vm/drop_caches", "w", encoding="ascii") as f:
        f.write("1\n")


def drop_caches():
    """The page cache, and all names and inodes that nobody holds."""
    os.sync()
    with open("/proc/sys/vm/drop_caches", "w", encoding="ascii") as f:
        f.write("3\n")


def available_memory():
    with open("/proc/meminfo", encoding="ascii") as f:
        fields = dict(line.split(":") for line in f)
    return int(fields["MemAvailable"].split()[0]) * 1024


def touch_memory(size):
    """Takes that much memory and gives it back to the kernel. A virtual machine may have returned
    what is free to its host two seconds later, and who needs it next waits for every page of it."""
    with mmap.mmap(-1, size, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | mmap.MAP_POPULATE):
        pass


class Gateway(s3.Versitygw):
    """versitygw on the bench's data, without a log line for each request."""

    def __init__(self, folder, data, **options):
        super().__init__(folder, **options)
        self.data = data

    def command(self, binary):
        command, env = super().command(binary)
        return [command[0], "--quiet", *command[1:]], env


class ShapedLink:
    """A link of its own, shaped to a rate: tests/servers/shaped-link."""

    script = os.path.join(TESTS, "servers", "shaped-link")

    def __init__(self, rate):
        self.rate = rate
        self.env = {**os.environ, "ZC_LINK": f"zcb{os.getpid() % 10000}"}

    def namespace(self, side):
        return ["nsenter", f"--net=/run/netns/{self.env['ZC_LINK']}-{side}"]

    def __enter__(self):
        try:
            run([self.script, "up", self.rate], env=self.env)
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        subprocess.run([self.script, "down"], env=self.env, check=False)


def wait_in_namespace(prefix, host, port):
    probe = f"import socket; socket.create_connection(({host!r}, {port}), 1)"
    for _ in range(200):
        if subprocess.run([*prefix, sys.executable, "-c", probe], check=False,
                          stderr=subprocess.DEVNULL).returncode == 0:
            return
        time.sleep(0.05)
    raise BenchError(f"nothing listens on {host}:{port}")


class Mount:
    """One mount of a bucket, with a cache of its own that starts empty."""

    seen = 0

    def __init__(self, bench, server, bucket, url=None, prefix=(), defaults=False,
                 snapshot=None, writes=(), program=None, passthrough=True):
        Mount.seen += 1
        self.bench, self.server, self.bucket, self.prefix = bench, server, bucket, prefix
        self.program = program or bench.zcache
        self.url = url or server.url
        self.snapshot = snapshot  # a file with the bucket's names, which is made when it is not there
        self.options = [] if defaults else ["--metadata-ttl", "indefinite"]
        if snapshot:
            self.options = ["--snapshot", snapshot, "--kernel-view", "auto"]
        self.options += writes
        if not passthrough:
            self.options += ["--passthrough", "off"]
        self.folder = os.path.join(bench.scratch, f"mount{Mount.seen}")
        self.path = os.path.join(self.folder, "mnt")
        self.pid = None
        self.rss = 0
        self.mount_seconds = 0

    def zcache(self, *arguments, prefix=()):
        return run([*prefix, self.program, *arguments],
                   env={**os.environ, **self.server.env(), "AWS_ENDPOINT_URL": self.url})

    def __enter__(self):
        os.makedirs(self.path)
        if self.snapshot and not os.path.exists(self.snapshot):
            with Mount(self.bench, self.server, self.bucket, self.url, self.prefix) as m:
                m.zcache("snapshot", "save", self.snapshot, m.path)
        began = time.monotonic()
        try:
            self.zcache("mount", "--cache-dir", os.path.join(self.folder, "cache"),
                        *self.options, "--endpoint-url", self.url, "--force-path-style", *self.bench.mount_options,
                        f"s3://{self.bucket}", self.path, prefix=self.prefix)
            self.mount_seconds = time.monotonic() - began
            self.pid = self.status()["pid"]
        except BaseException:
            self.__exit__()
            raise
        return self

    def status(self):
        return json.loads(self.zcache("status", "--json", self.path))

    def warm(self, *options):
        """Seconds that it took."""
        began = time.monotonic()
        self.zcache("warm", *options, self.path)
        return time.monotonic() - began

    def view(self):
        """Caches all, and waits until the kernel serves it alone."""
        self.warm()
        end = time.monotonic() + 120
        while (state := self.status()["kernel_view"]) != "on":
            if state.startswith("off") or time.monotonic() > end:
                raise BenchError(f"the kernel's view: {state}")
            time.sleep(0.2)

    def cpu(self):
        return cpu_seconds(self.pid)

    def note_rss(self):
        """Peak RSS so far, in bytes."""
        with open(f"/proc/{self.pid}/status", encoding="ascii") as f:
            for line in f:
                if line.startswith("VmHWM:"):
                    self.rss = int(line.split()[1]) * 1024
        return self.rss

    def __exit__(self, *_):
        try:
            if self.pid:
                self.note_rss()
            if os.path.ismount(self.path):
                self.zcache("umount", self.path)
        except (BenchError, OSError) as e:
            self.bench.say(f"unmounting: {e}")
            subprocess.run(["umount", "-l", self.path], check=False, stderr=subprocess.DEVNULL)
        wait_gone(self.pid)
        if not os.path.ismount(self.path):
            shutil.rmtree(self.folder, ignore_errors=True)


def cpu_seconds(pid):
    """CPU seconds of a process so far, including its threads that have exited."""
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)


def wait_gone(pid, seconds=20):
    end = time.monotonic() + seconds
    while pid and os.path.exists(f"/proc/{pid}") and time.monotonic() < end:
        time.sleep(0.02)
