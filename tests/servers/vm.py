# SPDX-License-Identifier: Apache-2.0
"""A virtual machine that runs programs of this machine on one of Debian's kernels.

    with Guest(directory, "5.10", ["build/zcache"]) as guest:
        assert guest.run("uname -r", user="user").startswith("5.10.")

qemu emulates the processor in software, so the guest needs no KVM. It has no network device and shares no directory
with the host. Its root file system is an ext4 image with busybox, bash, dash, fusermount3, the given programs and
their libraries. It has two users, "root" and "user". The host sends scripts over the second serial port; the first
one is the kernel's console. tests/servers/install downloads the kernels.

Arm64Guest is the same machine with an arm64 processor and Debian's arm64 programs.
"""

import base64
import contextlib
import glob
import os
import platform
import re
import select
import shutil
import subprocess
import time

from .s3 import CACHE

TIMEOUT_SECONDS = 240  # for the boot and for each script, not counting the time that qemu waits for a CPU

INITRAMFS_INIT = """\
#!/busybox sh
set -e
for module in /modules/*; do /busybox insmod $module; done
/busybox mount -t devtmpfs none /dev
/busybox mount -t ext4 /dev/vda /disk
exec /busybox switch_root /disk /init
"""

# A request is the line "USER SCRIPT" and its response the line "STATUS OUTPUT", with script and output in base64.
INIT = """\
#!/busybox sh
/busybox --install -s /busybox-bin
export PATH=/bin:/busybox-bin
mount -t proc none /proc
mount -t sysfs none /sys
mount -t devtmpfs none /dev
mkdir /dev/shm
mount -t tmpfs none /dev/shm
mount -t tmpfs -o mode=755 none /run
ln -s /proc/self/fd /dev/fd
ln -s /proc/self/mounts /etc/mtab
chmod 666 /dev/fuse
chmod 1777 /tmp
chown user:user /home/user
ip link set lo up
exec </dev/SCRIPT_PORT >/dev/SCRIPT_PORT
stty raw -echo
echo ready
while read -r user script; do
    echo "$script" | base64 -d >/run/script
    rm -f /run/output
    su "$user" -c "cd && PATH=$PATH exec /bin/bash -euo pipefail /run/script" </dev/null >/run/output 2>&1
    echo "$? $(base64 -w 0 /run/output)"
done
"""


def find_program(name):
    path = shutil.which(name)
    if not path:
        raise RuntimeError(f"{name} is missing: run scripts/setup --tests")
    return path


def write_file(path, text, mode=0o644):
    with open(path, "w", encoding="ascii") as f:
        f.write(text)
    os.chmod(path, mode)


def copy_program(program, root):
    """Copies a program to /bin of the guest, and its shared libraries to the paths that they have on the host."""
    shutil.copy(program, os.path.join(root, "bin"))  # keeps the setuid bit of fusermount3
    linked = subprocess.run(["ldd", program], capture_output=True, text=True, check=False).stdout  # fails if static
    for library in re.findall(r"(/\S+) \(0x", linked):
        os.makedirs(root + os.path.dirname(library), exist_ok=True)
        shutil.copy(library, root + library)


def seconds_waited_for_cpu(pid):
    """Returns the longest time that a thread of the process has spent on a run queue."""
    waits = [0]
    for path in glob.glob(f"/proc/{pid}/task/*/schedstat"):
        with contextlib.suppress(OSError), open(path, encoding="ascii") as f:  # the thread may have exited
            waits.append(int(f.read().split()[1]))
    return max(waits) / 1e9


class Guest:
    """One virtual machine. `with` boots it and ends it."""

    console_port, script_port = "ttyS0", "ttyS1"

    def __init__(self, directory, kernel_series, programs, trees=()):
        """`trees` are directories or files of the host that the guest gets at the same paths."""
        self.directory, self.programs, self.trees = directory, programs, trees
        self.kernel = os.path.join(CACHE, "kernels", kernel_series)
        self.console = os.path.join(directory, "console.log")
        self.process = None

    def busybox(self):
        return find_program("busybox")

    def machine(self):
        """The qemu command for the processor and its two serial ports."""
        if platform.machine() != "x86_64":
            raise RuntimeError("the guest runs programs of the host on an x86-64 kernel, so it needs an x86-64 host")
        return [find_program("qemu-system-x86_64"), "-machine", "q35", "-cpu", "Westmere", "-nic", "none",
                "-serial", f"file:{self.console}", "-serial", "stdio"]

    def install_programs(self, root):
        # glibc loads libgcc_s when a thread is cancelled, so ldd does not list it.
        libgcc = "/lib/x86_64-linux-gnu/libgcc_s.so.1"
        for program in *map(find_program, ("bash", "dash", "fusermount3", "mount", "umount")), *self.programs:
            copy_program(program, root)
        shutil.copy(libgcc, root + libgcc)

    def make_initramfs(self):
        """The initramfs loads the drivers and mounts the disk."""
        root, archive = os.path.join(self.directory, "initramfs"), os.path.join(self.directory, "initramfs.cpio")
        shutil.copytree(os.path.join(self.kernel, "modules"), os.path.join(root, "modules"))
        for name in "dev", "disk":
            os.mkdir(os.path.join(root, name))
        shutil.copy(self.busybox(), root)
        write_file(os.path.join(root, "init"), INITRAMFS_INIT, 0o755)
        with open(archive, "wb") as f:
            subprocess.run("find . | cpio --quiet --create --format=newc", shell=True, cwd=root, stdout=f, check=True)
        return archive

    def make_disk(self):
        root, image = os.path.join(self.directory, "root"), os.path.join(self.directory, "disk.img")
        for name in "bin", "busybox-bin", "dev", "etc", "home/user", "proc", "root", "run", "sys", "tmp":
            os.makedirs(os.path.join(root, name))
        shutil.copy(self.busybox(), root)
        self.install_programs(root)
        for tree in self.trees:
            subprocess.run(["cp", "--archive", "--parents", os.path.relpath(tree, "/"), root], cwd="/", check=True)
        write_file(os.path.join(root, "init"), INIT.replace("SCRIPT_PORT", self.script_port), 0o755)
        write_file(os.path.join(root, "etc/passwd"),
                   "root:x:0:0::/root:/bin/dash\nuser:x:1000:1000::/home/user:/bin/dash\n")
        write_file(os.path.join(root, "etc/group"), "root:x:0:\nuser:x:1000:\n")
        subprocess.run(["chmod", "-R", "a+rX", root], check=True)  # whatever the host's umask is
        subprocess.run(["mkfs.ext4", "-q", "-b", "4096", "-N", "16384", "-d", root, image, "2G"], check=True,
                       stdout=subprocess.DEVNULL)
        shutil.rmtree(root)
        return image

    def __enter__(self):
        if not os.path.exists(self.kernel):
            raise RuntimeError(f"{self.kernel} is missing: run tests/servers/install")
        # The last options save time, and keep the kernel from giving up while the host does not schedule qemu.
        kernel_options = (f"console={self.console_port} quiet panic=-1 mitigations=off cryptomgr.notests "
                          "no_timer_check nosoftlockup")
        self.process = subprocess.Popen(
            [*self.machine(), "-accel", "tcg", "-m", "1G", "-nodefaults", "-display", "none", "-no-reboot",
             "-kernel", os.path.join(self.kernel, "vmlinuz"), "-initrd", self.make_initramfs(),
             "-append", kernel_options, "-drive", f"file={self.make_disk()},format=raw,if=virtio,cache=unsafe"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        greeting = self.read_line()
        if greeting != "ready":
            self.abort(f"the guest sent {greeting!r} instead of its greeting")
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.wait()
        self.process.stdin.close()
        self.process.stdout.close()

    def abort(self, reason):
        """Ends a guest that is out of step with the host, so that later scripts fail at once."""
        self.__exit__()
        with open(self.console, encoding="utf-8", errors="replace") as f:
            raise RuntimeError(f"{reason}; its console shows:\n{f.read()[-4000:]}")

    def now(self):
        """A clock that stops while the host keeps qemu from running."""
        return time.monotonic() - seconds_waited_for_cpu(self.process.pid)

    def read_line(self):
        line, deadline = b"", self.now() + TIMEOUT_SECONDS
        while not line.endswith(b"\n"):
            while not select.select([self.process.stdout], [], [], 1)[0]:
                if self.now() > deadline:
                    self.abort(f"the guest did not respond within {TIMEOUT_SECONDS} s")
            received = os.read(self.process.stdout.fileno(), 65536)
            if not received:
                self.abort("qemu has exited")
            line += received
        return line.decode().rstrip("\n")

    def run(self, script, user="root"):
        """Runs a script with `bash -euo pipefail` in the user's home directory. Returns its standard output and
        standard error, and fails unless it exits with status 0."""
        self.process.stdin.write(f"{user} ".encode() + base64.b64encode(script.encode()) + b"\n")
        self.process.stdin.flush()
        status, encoded = self.read_line().split(" ")
        output = base64.b64decode(encoded).decode(errors="replace")
        assert status == "0", f"the script of {user} exited with status {status}:\n{script}\n--- output\n{output}"
        return output


class Arm64Guest(Guest):
    """An arm64 machine. `programs` must need no library but glibc."""

    console_port, script_port = "ttyAMA0", "ttyS0"

    def busybox(self):
        return os.path.join(self.kernel, "programs/usr/bin/busybox")

    def machine(self):
        return [find_program("qemu-system-aarch64"), "-machine", "virt", "-cpu", "neoverse-n1",
                "-netdev", "user,id=host", "-device", "virtio-net-pci,netdev=host,romfile=",
                "-serial", f"file:{self.console}",
                "-chardev", "stdio,id=scripts", "-device", "pci-serial,chardev=scripts"]

    def install_programs(self, root):
        packaged = os.path.join(self.kernel, "programs/usr")
        shutil.copytree(os.path.join(packaged, "lib"), os.path.join(root, "lib"), symlinks=True)
        tools = [os.path.join(packaged, "bin", name) for name in ("bash", "dash", "fusermount3", "mount", "umount")]
        for program in *tools, *self.programs:
            shutil.copy(program, os.path.join(root, "bin"))
        os.chmod(os.path.join(root, "bin/fusermount3"), 0o4755)

    def forward(self, port):
        """Forwards a TCP port of the guest's loopback interface to the host's, which qemu provides as 10.0.2.2."""
        self.run(f"""
            listening() {{ grep -q ':{port:04X} 0*:0000 0A' /proc/net/tcp /proc/net/tcp6; }}
            ip address replace 10.0.2.15/24 dev eth0
            ip link set eth0 up
            listening || nc -ll -p {port} -e nc 10.0.2.2 {port} &>/dev/null &
            until listening; do sleep 0.1; done""")
