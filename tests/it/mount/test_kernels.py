# SPDX-License-Identifier: Apache-2.0
"""Smoke test on Debian's Linux 5.10 and 6.1, booted under qemu, as root and as an ordinary user.

These kernels have no FUSE passthrough, and 5.10 shows no inode numbers in /proc/PID/fdinfo. The store is a versitygw
inside the guest. It keeps each object as a file, so a test reads the store's contents without going through zcache.
"""

import errno
import json
import os
import shlex
import tempfile

import pytest
from servers import s3
from servers.vm import Guest
from support.guests import start_store
from support.paths import ROOT
from support.view import SOAK

# A test may include the boot, which takes minutes on a busy host. The guest's limit for each script detects a hang.
pytestmark = pytest.mark.timeout(1800)

KERNELS = ["5.10", pytest.param("6.1", marks=pytest.mark.full)]
USERS = ["root", "user"]
SHELLS = ["bash", "dash"]
# Prints the status of ./mount as JSON. `zcache status` waits five seconds, which an emulated daemon on a busy host
# may exceed.
STATUS = """(for _ in {1..20}; do json=$(zcache status --json "$PWD/mount" 2>&1) && echo "$json" && exit; done
             echo "$json"; exit 1)"""
# Without --timeout, `zcache umount` also waits only five seconds for the daemon to respond.
UMOUNT_COMMAND = "zcache umount --timeout 200s mount"
UNMOUNT = UMOUNT_COMMAND + " &>output || { cat output; exit 1; }"


@pytest.fixture(scope="module", params=KERNELS)
def guest(request, base):
    zcache = os.environ.get("ZCACHE") or os.path.join(ROOT, "build", "zcache")
    programs = [zcache, os.path.join(os.path.dirname(zcache), "tests/helpers/map_shared"),
                os.path.join(s3.BIN, "versitygw")]
    with Guest(tempfile.mkdtemp(prefix="guest-", dir=base), request.param, programs) as booted:
        assert booted.run("uname -r").startswith(request.param + ".")
        start_store(booted)
        yield booted


class GuestMount:
    """A writable mount of a new bucket. Scripts see the mount as ./mount and the bucket's files as ./store."""

    def __init__(self, guest, user):
        self.guest, self.user = guest, user
        self.directory = guest.run("mktemp -d -p ~", user).strip()
        bucket = "bucket-" + self.directory.rpartition(".")[2].lower()
        guest.run(f"mkdir -m 777 /store/{bucket}")
        self.run(f"""
            mkdir mount cache
            ln -s /store/{bucket} store
            AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=secret AWS_REGION=us-east-1 AWS_EC2_METADATA_DISABLED=true \
                zcache mount --writable --metadata-ttl indefinite --cache-dir "$PWD/cache" --cache-size 512MiB \
                --log-directory "$PWD" --endpoint-url http://127.0.0.1:9000 --force-path-style s3://{bucket} mount""")
        self.mounted = True

    def run(self, script):
        return self.guest.run(f"cd {self.directory}\n{script}", self.user)

    def status(self):
        return json.loads(self.run(STATUS))

    def unmount(self, expected_status=0):
        """Returns the command's output once the daemon has exited, so the store cannot change afterwards."""
        pid, self.mounted = self.status()["pid"], False
        return self.run(f"""
            status=0
            {UMOUNT_COMMAND} 2>&1 || status=$?
            [ $status = {expected_status} ] || {{ echo "umount: status $status"; exit 1; }}
            if grep " $PWD/mount " /proc/mounts; then exit 1; fi
            while grep -qs '^State:.[^Z]' /proc/{pid}/status; do sleep 0.05; done""")


@pytest.fixture(params=USERS)
def mount(request, guest):
    made = GuestMount(guest, request.param)
    yield made
    if made.mounted:
        made.unmount()


@pytest.mark.full_cases("5.10-root")
def test_reads_writes_and_renames_work_on_an_old_kernel(mount):
    assert mount.run(f"stat -c %U /proc/{mount.status()['pid']}").strip() == mount.user
    mount.run("""
        mkdir -m 777 store/data
        head -c 2000001 /dev/urandom >large
        head -c 70001 /dev/urandom >small
        cp large small store/data""")
    read_both = "cmp large mount/data/large; cmp small mount/data/small"
    mount.run(read_both)
    cold = mount.status()["backend"]
    assert cold["bytes"] == 2000001 + 70001
    mount.guest.run("echo 3 >/proc/sys/vm/drop_caches")  # so that the next reads reach the daemon
    mount.run(read_both)
    assert mount.status()["backend"]["gets"] == cold["gets"], "cached files were downloaded again"

    mount.run("cp small mount/new; cmp small store/new; cmp small mount/new")
    mount.run("cp small mount/data/large; cmp small store/data/large; cmp small mount/data/large")
    assert mount.run("echo one >mount/log; echo two >>mount/log; cat store/log") == "one\ntwo\n"
    assert mount.run("mv mount/log mount/new; cat store/new mount/new") == "one\ntwo\n" * 2
    assert mount.run("mv mount/data mount/moved; ls mount").split() == ["moved", "new"]
    assert mount.run("find store/ -type f | sort").split() == ["store/moved/large", "store/moved/small", "store/new"]
    mount.unmount()
    assert mount.run("ls -A cache mount | grep -v : || true").split() == []


@pytest.mark.parametrize(("layout", "user", "steps"), [
    ("whole", "root", 0),
    *(pytest.param(layout, user, 9, marks=[pytest.mark.full, pytest.mark.timeout(3600)])
      for layout in ("whole", "source") for user in USERS)])
def test_the_kernel_view_bypasses_the_daemon_and_survives_a_soak(guest, layout, user, steps):
    """An ordinary user needs a user namespace, in which Linux 5.10 allows no overlay."""
    start = 'cd "$(mktemp -d -p ~)"; ' + ("" if user == "root" else "unshare -Urm ")
    if user == "user" and guest.run("uname -r").startswith("5.10."):
        script = f"""
            mkdir source mount; echo data >source/f
            zcache mount --frozen --kernel-view auto --cache-dir cache --log-directory . "file://$PWD/source" mount
            cmp source/f mount/f; {STATUS}; """ + UNMOUNT
        status = json.loads(guest.run(f"{start} bash -ec {shlex.quote(script)}", user))
        assert status["kernel_view"] == "off: needs Linux 5.11 or later in a user namespace"
        return
    result = guest.run("mktemp", user).strip()  # the soak may exceed the time limit of one script
    soak = f"{start} bash -c {shlex.quote(SOAK)} soak {layout} 1 {steps}"
    guest.run(f"(set +e; {soak}; echo status $?) &>{result} &", user)
    while "\nstatus " not in "\n" + (output := guest.run(f"sleep 3; cat {result}")):
        continue
    assert output == "passed\nstatus 0\n", output


def test_closes_on_a_read_only_mount_need_no_request(guest):
    """Linux 5.10 ignores FOPEN_NOFLUSH. Each request costs the daemon one read(2), which /proc/PID/io counts."""
    directory = guest.run("mktemp -d").strip()
    pid = json.loads(guest.run(f"""
        cd {directory}
        mkdir source mount
        echo data >source/file
        zcache mount --cache-dir "$PWD/cache" --log-directory "$PWD" "file://$PWD/source" mount &>output
        {STATUS}"""))["pid"]
    _, before, _, after = guest.run(f"""
        cd {directory}
        exec 8<mount/file
        grep syscr /proc/{pid}/io
        for ((i = 0; i < 1000; i++)); do exec 9<&8; exec 9<&-; done
        grep syscr /proc/{pid}/io
        exec 8<&-
        """ + UNMOUNT).split()
    assert int(after) - int(before) < 500


def test_random_reads_download_less_than_twice_their_size(guest):
    """These kernels read every file through the page cache, and extend each read by their own read-ahead."""
    status = json.loads(guest.run(f"""
        cd "$(mktemp -d)"
        mkdir source mount
        truncate -s 1G source/table.parquet
        zcache mount --cache-dir "$PWD/cache" --log-directory "$PWD" "file://$PWD/source" mount &>output
        for _ in {{1..10}}; do dd bs=600000 skip=97 count=1 of=/dev/null 2>/dev/null; done <mount/table.parquet
        {STATUS}
        """ + UNMOUNT))
    assert 10 * 600_000 <= status["fetch"]["store_bytes"] < 2 * 10 * 600_000


def test_direct_io_keeps_large_files_out_of_the_page_cache(guest):
    """Without the option, these kernels serve the second read of a file from the page cache. With it, they refuse
    a shared mapping of a file above one chunk."""
    script = f"""
        cd "$(mktemp -d)"
        mkdir source mount
        head -c 300000 /dev/urandom >source/file
        echo small >source/small
        zcache mount $option --chunk-size 256KiB --cache-dir "$PWD/cache" --log-directory "$PWD" \
            "file://$PWD/source" mount &>output
        for _ in 1 2; do [ "$(md5sum <mount/file)" = "$(md5sum <source/file)" ] || exit 1; done
        {STATUS}
        map_shared <mount/file
        map_shared <mount/small
        """ + UNMOUNT
    for option, expected in {"": (300_000, 0, 0), "--direct-io": (600_000, errno.ENODEV, 0)}.items():
        status, large, small = guest.run(f"option={option}{script}").rsplit(maxsplit=2)
        assert (json.loads(status)["fuse"]["read_bytes"], int(large), int(small)) == expected


@pytest.mark.full_cases("5.10-root")
def test_direct_passthrough_warns_and_needs_no_alignment(guest):
    log = guest.run("""
        cd "$(mktemp -d)"
        mkdir source mount
        head -c 10000 /dev/urandom >source/file
        zcache mount --direct-passthrough --cache-dir "$PWD/cache" --log-directory "$PWD" \
            "file://$PWD/source" mount &>output
        [ "$(dd if=mount/file iflag=direct bs=1001 status=none | md5sum)" = "$(md5sum <source/file)" ] || exit 1
        cat ./*.log
        """ + UNMOUNT)
    assert "--direct-passthrough has no effect, because passthrough is off: this kernel has none" in log


def test_redirected_output_replaces_the_file_when_the_command_ends(mount):
    """The shell of `command > file` closes a descriptor of the file before the command starts. That close must not
    upload the empty file. The command itself shows what the store has while it runs."""
    for shell in SHELLS:
        command = "cat store/file >&2; echo new; cat store/file >&2"
        script = f"dash -c {shlex.quote(command)} >mount/file; cat store/file"
        seen = mount.run(f"echo old >mount/file; {shell} -c {shlex.quote(script)}")
        assert seen.split() == ["old", "old", "new"], shell


# Each script opens the file "$1", writes a part of it, and is killed before it has closed the file.
KILLED_WRITERS = {
    "plain": 'exec >"$1"; echo half; kill -9 $$',
    "duplicated-descriptor": 'exec 3>"$1"; echo half >&3; kill -9 $$',
    "child-has-exited": 'exec >"$1"; echo half; /busybox true; kill -9 $$',
}


@pytest.mark.full_cases("5.10-root")
def test_a_killed_writer_does_not_replace_the_file(mount):
    for name, script in KILLED_WRITERS.items():
        mount.run(f"""
            echo good >mount/{name}
            status=0
            bash -c {shlex.quote(script)} writer mount/{name} || status=$?
            [ $status = 137 ]""")
    assert f"the store does not have {len(KILLED_WRITERS)} files" in mount.unmount(expected_status=1)
    assert {name: mount.run(f"cat store/{name}") for name in KILLED_WRITERS} == dict.fromkeys(KILLED_WRITERS, "good\n")


# Starts a keeper and a mount. Defines `stop SIGNAL`, which ends the daemon, and `start`, which starts the next one.
UNDER_A_KEEPER = """
    cd "$(mktemp -d -p ~)"
    mkdir source mount
    echo stored >source/old
    zcache keep &>keeper.log &
    keeper=$!
    trap 'kill $keeper; wait $keeper' EXIT
    until grep -q 'holds mounts' keeper.log; do kill -0 $keeper; sleep 0.1; done
    start() {
        zcache mount --writable --cache-dir "$PWD/cache" --log-directory "$PWD" "file://$PWD/source" mount &>output ||
            { cat output; exit 1; }
        pid=$( """ + STATUS + """ | sed -n 's/^  "pid": \\([0-9]*\\),/\\1/p')
    }
    stop() {
        kill -$1 $pid
        while grep -Eqs '^(State:.[^Z]|Threads:.([2-9]|1[0-9]))' /proc/$pid/status; do sleep 0.1; done
    }
    start
"""


@pytest.mark.full
def test_a_keeper_on_an_old_kernel_preserves_only_planned_restarts(guest):
    """A planned replacement keeps open files. Recovery as after a crash is impossible, which zcache says beforehand,
    so an unusable state and a kill both lead to a new mount."""
    output = guest.run(UNDER_A_KEEPER + STATUS.replace("--json", "") + """ | grep 'daemon crash'
        zcache doctor --cache-dir "$PWD/cache" "file://$PWD/source" >doctor || true
        grep -o 'a mount ends if its daemon is killed' doctor

        mkfifo go
        (exec 3<mount/old 4>mount/new; echo before >&4; : >opened; read -r <go; cat <&3; echo after >&4) &
        until [ -e opened ]; do sleep 0.1; done
        stop TERM
        start
        echo >go
        wait $!
        cat source/new

        stop TERM
        for fd in /proc/$keeper/fd/*; do
            if [[ $(readlink $fd) == *zcache-state* ]] && grep -q staging $fd; then : >$fd; fi
        done
        start
        grep -ho 'nor recover as after a crash ([^)]*)' zcache-*.log
        cat mount/old

        stop KILL
        start
        cat mount/old
        """ + UNMOUNT)
    status, *lines = output.splitlines()
    assert status.endswith("recovery from a daemon crash is off: needs Linux 6.9 or later")
    assert lines == ["a mount ends if its daemon is killed", "stored", "before", "after",
                     "nor recover as after a crash (that needs Linux 6.9 or later)", "stored", "stored"]


@pytest.mark.full
def test_a_daemon_exits_while_writers_invalidate_each_other(guest):
    """On these kernels, not even SIGKILL ends a notification that waits for a writer's directory lock."""
    two_paths = UNDER_A_KEEPER.replace('"file://$PWD/source"', '"/a=file://$PWD/source" "/b=file://$PWD/source"')
    assert guest.run(two_paths + """
        writers=()
        for file in a/1 a/2 b/3 b/4; do
            until [ -e done ]; do echo saved >mount/$file.new; mv mount/$file.new mount/$file; done &
            writers+=($!)
        done
        for _ in {1..5}; do
            touch stamp
            for name in 1 2 3 4; do until [ source/$name -nt stamp ]; do sleep 0.1; done; done
            stop TERM
            start
        done
        : >done
        for writer in "${writers[@]}"; do wait $writer; done
        cat source/[1-4]
        """ + UNMOUNT).split() == ["saved"] * 4


@pytest.mark.parametrize("mount", ["user"], indirect=True)
def test_refresh_drops_only_deleted_directories(mount):
    """These kernels cannot expire an entry, and dropping that of a working directory would break getcwd."""
    assert mount.run("""
        top=$PWD
        mkdir store/kept store/gone
        touch store/kept/old store/gone/f
        ls -lR mount > /dev/null
        rm -r store/gone store/kept/old
        touch store/kept/new
        cd mount/kept
        zcache refresh "$top/mount"
        basename "$(readlink /proc/self/cwd)"
        for name in ../gone old new; do [ ! -e $name ] || echo $name; done""").split() == ["kept", "new"]
