# SPDX-License-Identifier: Apache-2.0
"""Tests of the files that scripts/release builds. tests/portable runs them, and names their directory in RELEASE."""

import hashlib
import http.server
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import threading

import pytest
from servers import s3
from servers.vm import Arm64Guest, Guest
from support.data import MIB, make_bytes
from support.guests import start_store
from support.paths import ROOT
from support.zcache import Zcache, wait_for

DATA = make_bytes(5 * MIB + 77, 1)
SMALL = DATA[:70001]
ARM64_KERNEL = "6.12-arm64-16k"
SYSROOT = pathlib.Path(s3.CACHE, "release/toolchain-x86_64/x86_64-conda-linux-gnu/sysroot")
LIBRARIES = ["curl", "expat", "gnutls28", "jansson", "libfuse", "libmicrohttpd", "libtasn1-6", "libunistring", "lmdb",
             "nettle", "nghttp2", "openssl", "xxhash"]


def released(pattern):
    [path] = pathlib.Path(os.environ["RELEASE"]).glob(pattern)
    return path


def run(*command, **kw):
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, **kw).stdout


def unpack(pattern, parent):
    """Returns the archive's only directory."""
    directory = pathlib.Path(tempfile.mkdtemp(dir=parent))
    run("tar", "-C", directory, "-xf", released(pattern))
    [top] = directory.iterdir()
    return top


def check_licenses(directory):
    for name in *(f"{library}.copyright" for library in LIBRARIES), "LGPL-2.1.txt", "LGPL-3.txt", "GPL-3.txt":
        assert (directory / "LICENSES" / name).stat().st_size > 100, name
    assert "Apache License" in (directory / "LICENSE").read_text()


# ---------------------------------------------------------------- a system that has only glibc 2.28


class BareSystem:
    def __init__(self, work):
        self.root = pathlib.Path(work, "root")
        shutil.copytree(SYSROOT / "lib64", self.root / "lib64", symlinks=True)
        for name in "dev", "proc", "run", "tmp", "mnt", "usr/bin", "var/cache":
            (self.root / name).mkdir(parents=True)
        self.enter = ["chroot", self.root, "/usr/bin/zcache"]

    def zcache(self, *words, env=None):
        return subprocess.run([*self.enter, *words], env={"PATH": "/usr/sbin:/usr/bin", **(env or {})},
                              capture_output=True, text=True, check=False)

    def read_through_a_mount(self, source, env):
        """Also checks the daemon's exit status, because glibc aborts if it needs libgcc_s to end a thread."""
        with subprocess.Popen([*self.enter, "mount", "--foreground", "--free-space-ratio", "0.01", source, "/mnt"],
                              env={"PATH": "/usr/sbin:/usr/bin", **env}) as daemon:
            try:
                wait_for(lambda: daemon.poll() is not None or self.zcache("status", "/mnt").returncode == 0)
                data = (self.root / "mnt/sample").read_bytes()
                assert self.zcache("umount", "/mnt").returncode == 0
                assert daemon.wait(60) == 0
            finally:
                daemon.kill()
        return data

    def add_shell(self):
        """The packages' scripts need it."""
        (self.root / "bin").mkdir()
        for name in "sh", "rmdir":
            shutil.copy(shutil.which("busybox"), self.root / "bin" / name)


@pytest.fixture
def bare(work):
    system = BareSystem(work)
    run("mount", "--bind", system.root, system.root)
    try:
        run("mount", "-t", "proc", "proc", system.root / "proc")
        for name, major, minor in ("fuse", "10", "229"), ("null", "1", "3"):
            run("mknod", "-m", "666", system.root / "dev" / name, "c", major, minor)
        assert "version 2.28" in run("chroot", system.root, "/lib64/libc.so.6")
        yield system
    finally:
        run("umount", "--lazy", system.root)


@pytest.fixture
def bucket(stores, new_bucket):
    server = stores.get("versitygw")
    return "s3://" + new_bucket(server, {"sample": DATA}), server.env()


def test_certificates_are_verified_with_the_ca_bundle_of_rhel(bare, work, stores, new_bucket):
    archive = unpack("zcache-*-x86_64.tar.gz", work)
    check_licenses(archive / "share/doc/zcache")
    shutil.copy(archive / "bin/zcache", bare.root / "usr/bin")
    server = stores.get("versitygw", tls=True)
    source, env = "s3://" + new_bucket(server, {"sample": DATA}), server.env()
    del env["AWS_CA_BUNDLE"]

    bundle = bare.root / "etc/pki/tls/certs/ca-bundle.crt"
    bundle.parent.mkdir(parents=True)
    shutil.copy(s3.make_authority(os.path.join(work, "another"))[0], bundle)
    refused = bare.zcache("mount", source, "/mnt", env=env)
    assert refused.returncode == 1
    assert "certificate" in refused.stderr

    shutil.copy(server.ca, bundle)
    assert bare.read_through_a_mount(source, env) == DATA


@pytest.mark.parametrize("variable", ["AWS_CA_BUNDLE", "SSL_CERT_FILE"])
@pytest.mark.parametrize("key", ["rsa:1024", "rsa:2048", "rsa-pss", "ed25519"])
def test_private_authorities_are_trusted(bare, work, key, variable):
    """OpenSSL 3.5 refuses the shortest key by default, which released executables accept."""
    shutil.copy(unpack("zcache-*-x86_64.tar.gz", work) / "bin/zcache", bare.root / "usr/bin")
    store = pathlib.Path(work, "store")
    shutil.copy(s3.make_authority(store / "certs", authority_key=key)[0], bare.root / "ca.pem")
    (store / "data/bucket").mkdir(parents=True)
    with s3.Versitygw(store) as server:  # without TLS, because Python refuses that key too
        server.client().put_object(Bucket="bucket", Key="sample", Body=DATA)
    with s3.Versitygw(store, tls=True) as server:
        env = server.env()
        del env["AWS_CA_BUNDLE"]
        assert bare.read_through_a_mount("s3://bucket", {**env, variable: "/ca.pem"}) == DATA


class DemandsKerberos(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(401)
        self.send_header("WWW-Authenticate", "Negotiate")
        self.send_header("Content-Length", "0")
        self.end_headers()


def test_missing_kerberos_names_its_package(bare, work):
    shutil.copy(unpack("zcache-*-x86_64.tar.gz", work) / "bin/zcache", bare.root / "usr/bin")
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), DemandsKerberos) as namenode:
        threading.Thread(target=namenode.serve_forever, daemon=True).start()
        result = bare.zcache("mount", f"webhdfs://127.0.0.1:{namenode.server_port}/", "/mnt", env={"USER": "root"})
        namenode.shutdown()
    assert result.returncode == 1
    assert "libgssapi-krb5-2" in result.stderr
    assert "krb5-libs" in result.stderr


# The dependencies are not installed: root needs no fusermount3, and the store speaks plain HTTP.


def test_the_deb_installs_mounts_and_uninstalls_on_a_bare_system(bare, bucket):
    package = released("zcache_*_amd64.deb")
    assert run("dpkg-deb", "--field", package, "Depends") == "libc6 (>= 2.28), fuse3, ca-certificates\n"
    bare.add_shell()
    (bare.root / "var/lib/dpkg").mkdir(parents=True)
    dpkg = ["dpkg", f"--root={bare.root}", "--log=/dev/null", "--force-depends", "--path-include=*"]
    run(*dpkg, "--install", package)
    check_licenses(bare.root / "usr/share/doc/zcache")
    assert bare.read_through_a_mount(*bucket) == DATA
    run(*dpkg, "--purge", "zcache")
    assert list((bare.root / "usr").rglob("*zcache*")) == []


def test_the_rpm_installs_mounts_and_uninstalls_on_a_bare_system(bare, bucket):
    package = released("zcache-*.x86_64.rpm")
    requirements = {line for line in run("rpm", "-qp", "--requires", package).splitlines() if "rpmlib" not in line}
    assert requirements == {"/bin/sh", "ca-certificates", "fuse3", "glibc >= 2.28"}
    bare.add_shell()
    rpm = ["rpm", f"--root={bare.root}", "--dbpath=/var/lib/rpm"]
    run(*rpm, "--install", "--nodeps", package)
    check_licenses(bare.root / "usr/share/doc/zcache")
    assert bare.read_through_a_mount(*bucket) == DATA
    run(*rpm, "--erase", "zcache")
    assert list((bare.root / "usr").rglob("*zcache*")) == []


@pytest.mark.parametrize("arch", ["x86_64", "aarch64"])
def test_all_files_have_the_same_executable(work, arch):
    executable = (unpack(f"zcache-*-{arch}.tar.gz", work) / "bin/zcache").read_bytes()
    top = pathlib.Path(work)
    debian_arch = {"x86_64": "amd64", "aarch64": "arm64"}[arch]
    run("dpkg-deb", "--extract", released(f"zcache_*_{debian_arch}.deb"), top / "deb")
    run("unzip", "-q", released(f"zcache-*_{arch}.whl"), "-d", top / "wheel")
    run("bash", "-o", "pipefail", "-c", 'mkdir rpm && cd rpm && rpm2cpio "$0" | cpio --quiet -id',
        released(f"zcache-*.{arch}.rpm"), cwd=top)
    for pattern in "deb/usr/bin/zcache", "wheel/*.data/scripts/zcache", "rpm/usr/bin/zcache":
        [copy] = top.glob(pattern)
        assert copy.read_bytes() == executable, pattern


def test_relinking_with_a_changed_library_gives_a_working_executable(work, bucket):
    kit = unpack("zcache-*-x86_64-relink.tar.gz", work)
    for library in "gnutls28", "libfuse", "libmicrohttpd", "libtasn1-6", "nettle":
        assert list((kit / "sources" / library).glob("*.orig.tar.*")), library
    libfuse = kit / "lib/libfuse3.a"
    libfuse.write_bytes(libfuse.read_bytes().replace(b"fuse: ", b"MINE: "))
    run(kit / "relink", kit / "zcache")
    assert b"MINE: " in (kit / "zcache").read_bytes()
    zc = Zcache(str(kit / "zcache"), work)
    try:
        assert zc.mount(bucket[0], env=bucket[1]).read("sample") == DATA
    finally:
        zc.finish()


# ---------------------------------------------------------------- an old kernel


def test_the_wheel_works_for_an_ordinary_user_on_linux_5_10(work):
    """pip runs on the host, because the guest is slow. The guest gets the environment that pip made."""
    with tempfile.TemporaryDirectory(prefix="zcache-wheel-", dir="/var/tmp") as home:
        venv = pathlib.Path(home, "venv")
        run(sys.executable, "-m", "venv", "--without-pip", venv)
        run(sys.executable, "-m", "pip", "--python", venv / "bin/python", "install", "--no-index",
            released("zcache-*_x86_64.whl"), cwd=home)
        [licenses] = venv.glob("lib/*/site-packages/zcache-*.dist-info/licenses")
        check_licenses(licenses)
        python = os.path.realpath(sys.executable)
        trees = [venv, *{sys.executable, python}, os.path.dirname(os.__file__)]
        programs = [python, venv / "bin/zcache", os.path.join(s3.BIN, "versitygw")]
        with Guest(work, "5.10", programs, trees) as guest:
            guest.run("rm /bin/zcache")  # it was named only so that the guest gets all of its glibc libraries
            start_store(guest)
            guest.run("mkdir -m 777 /store/data; for i in 0 1 2; do head -c 300000 /dev/urandom >/store/data/$i; done")
            output = guest.run(f"""
                export AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=secret AWS_REGION=us-east-1
                export AWS_ENDPOINT_URL=http://127.0.0.1:9000 AWS_EC2_METADATA_DISABLED=true
                mkdir mount
                {venv}/bin/zcache mount --log-directory "$PWD" s3://data mount &>mount.log || cat mount.log
                {venv}/bin/python - <<'END'
import json, os, subprocess, time, zcache
paths = [os.path.abspath(f"mount/{{i}}") for i in range(3)]
order = iter(zcache.follow(range(3), paths))
first = next(order)
status = ["{venv}/bin/zcache", "status", "--json", "mount"]
while json.loads(subprocess.check_output(status))["backend"]["bytes"] < 600000:  # nothing but follow downloads them
    time.sleep(0.2)
print(os.getuid(), [open(paths[i], "rb").read() == open(f"/store/data/{{i}}", "rb").read() for i in (first, *order)])
END
                {venv}/bin/zcache umount mount""", "user")
    assert output == "1000 [True, True, True]\n"


# ---------------------------------------------------------------- arm64


def arm64_tool(name):
    return os.path.join(s3.CACHE, "release/toolchain-aarch64/bin/aarch64-conda-linux-gnu-" + name)


def test_arm64_segments_are_aligned_for_64_kib_pages(work):
    """RHEL 8 uses this page size, for which Debian has no kernel."""
    headers = run("readelf", "--segments", "--wide", unpack("zcache-*-aarch64.tar.gz", work) / "bin/zcache")
    assert {line.split()[-1] for line in headers.splitlines() if line.split()[:1] == ["LOAD"]} == {"0x10000"}


def link_checksum_test(directory):
    """Links the unit test of S3's checksums with the released arm64 objects. Returns the program."""
    libraries = sorted((unpack("zcache-*-aarch64-relink.tar.gz", directory) / "lib").glob("*.a"))
    cmocka = os.path.join(s3.CACHE, "kernels", ARM64_KERNEL, "programs/usr/lib/aarch64-linux-gnu/libcmocka.so.0")
    program = os.path.join(directory, "test_s3_checksum")
    shutil.copy("/usr/include/cmocka.h", directory)
    includes = directory, f"{ROOT}/src", f"{ROOT}/tests/unit/support", f"{s3.CACHE}/release/libraries-aarch64/include"
    run(arm64_tool("gcc"), "-D_GNU_SOURCE", *(f"-I{path}" for path in includes), "-o", program,
        f"{ROOT}/tests/unit/backend/aws/test_s3_checksum.c", "-Wl,--gc-sections,--allow-shlib-undefined",
        "-Wl,--start-group", *libraries, "-Wl,--end-group", cmocka, "-pthread", "-lm", "-ldl")
    return program


@pytest.fixture(scope="module")
def arm64(base):
    directory = tempfile.mkdtemp(dir=base)
    programs = [unpack("zcache-*-aarch64.tar.gz", directory) / "bin/zcache", link_checksum_test(directory)]
    with Arm64Guest(directory, ARM64_KERNEL, programs) as guest:
        assert guest.run("uname -m; grep -m 1 KernelPageSize /proc/self/smaps").split() == \
            ["aarch64", "KernelPageSize:", "16", "kB"]
        yield guest


def test_arm64_computes_crcs_with_pmull(arm64):
    """The unit test compares the three CRCs with a bitwise implementation, for many lengths and alignments."""
    arm64.run("grep -qw pmull /proc/cpuinfo")
    assert "pmull2" in run(arm64_tool("objdump"), "--disassemble=crc_fold", arm64.programs[1])
    assert "[       OK ] all_lengths" in arm64.run("test_s3_checksum")


class Arm64User:
    """A user of the arm64 guest with a new bucket, which a store on the host serves over TLS."""

    def __init__(self, guest, name, server, bucket):
        self.guest, self.name, self.client, self.bucket = guest, name, server.client(), bucket
        self.env = {**server.env(), "AWS_CA_BUNDLE": "$PWD/ca.pem"}
        self.directory = guest.run("mktemp -d -p ~", name).strip()
        guest.forward(server.port)
        self.run(f"echo '{pathlib.Path(server.ca).read_text()}' >ca.pem")

    def run(self, script):
        exports = "".join(f"export {key}={value}\n" for key, value in self.env.items())
        return self.guest.run(f"cd {self.directory}\n{exports}{script}", self.name)

    def mount(self, point, options=""):
        self.run(f"""
            [ -e {point}.cache ] || mkdir {point}
            zcache mount --cache-dir "$PWD/{point}.cache" --cache-size 128MiB --log-directory "$PWD" {options} \\
                s3://{self.bucket} {point}""")

    def status(self, point):
        return json.loads(self.run(f"zcache status --json {point}"))

    def check_data(self, point):
        self.guest.run("echo 3 >/proc/sys/vm/drop_caches")
        sums = self.run(f"md5sum {point}/large {point}/small").split()[::2]
        assert sums == [hashlib.md5(data).hexdigest() for data in (DATA, SMALL)]

    def stored(self, key):
        return self.client.get_object(Bucket=self.bucket, Key=key)["Body"].read()


@pytest.fixture(params=["root", "user"])
def arm64_user(request, arm64, stores, new_bucket):
    server = stores.get("versitygw", tls=True)
    return Arm64User(arm64, request.param, server, new_bucket(server, {"large": DATA, "small": SMALL}))


def test_arm64_reads_writes_upgrades_and_recovers(arm64_user):
    user = arm64_user
    user.run(f'mkdir trial; zcache doctor --cache-dir "$PWD/trial.cache" --cache-size 128MiB s3://{user.bucket} trial')
    user.mount("mount", "--writable --keep-cache")
    user.check_data("mount")
    user.check_data("mount")
    first = user.status("mount")
    assert first["backend"]["bytes"] == len(DATA) + len(SMALL)
    assert (first["fuse"]["opens_passthrough"] > 0) == (user.name == "root")
    user.run("zcache free mount; zcache warm mount")
    user.check_data("mount")

    user.run("cp mount/large mount/copy; echo one >mount/log; echo two >>mount/log; mv mount/log mount/moved")
    assert user.stored("copy") == DATA
    assert user.stored("moved") == b"one\ntwo\n"

    user.run("exec 3<mount/large; zcache upgrade --program /bin/zcache mount 3<&-; cmp mount/copy - <&3")
    pid = user.status("mount")["pid"]
    assert pid != first["pid"]

    user.run(f"kill -9 {pid}; while [ -e /proc/{pid} ]; do sleep 0.1; done")
    user.mount("mount", "--writable --keep-cache")
    user.check_data("mount")
    user.run('zcache umount mount; ! grep " $PWD/mount " /proc/mounts')


def test_arm64_nodes_share_a_frozen_source(arm64_user):
    """The second node owns nothing, so it gets the data from the first, over TLS."""
    user = arm64_user
    user.run("(umask 077; head -c 32 /dev/urandom | base64 >key)")
    options = "--frozen --kernel-view auto --cluster-key key --join 127.0.0.1"
    user.mount("first", f"{options} --bind 127.0.0.1")
    user.mount("second", f"{options} --bind 127.0.0.2 --no-share --wait-nodes 2")
    user.run("zcache warm first")
    user.check_data("second")
    assert user.status("second")["cluster"]["peer"]["bytes_in"] > 0
    if user.name == "root":
        wait_for(lambda: user.status("first")["kernel_view"] == "on", seconds=240)
    user.check_data("first")
    user.run("zcache umount second; zcache umount first")
