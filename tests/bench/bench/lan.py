# SPDX-License-Identifier: Apache-2.0
"""A simulated LAN: network namespaces connected to a switch by rate-limited links. The nodes also share
a second, unlimited network on their interface FABRIC, as GPU servers do for their collectives."""

import ctypes
import json
import os
import subprocess

from .machine import run

NETWORK = "10.203.0"
STORE = f"{NETWORK}.2"
FABRIC, FABRIC_NETWORK = "fabric", "10.203.1"
FRAME = 1514
QUEUE_MS = 30
SHORTEST_QUEUE = 16 << 10  # bytes; TCP needs room for its initial window


def inside(machine: str) -> list[str]:
    """Return the command prefix that runs a command on `machine`, with this process's files and mounts."""
    return ["nsenter", f"--net=/run/netns/{machine}"]


def enter(machine: str) -> None:
    """Move the calling thread, and the threads that it starts, to `machine`."""
    with open(f"/run/netns/{machine}", "rb") as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
            raise OSError(ctypes.get_errno(), f"cannot enter the network namespace {machine}")


def address(i: int) -> str:
    return f"{NETWORK}.{11 + i}"


class Lan:
    """A network of one store and several nodes."""

    def __init__(self, nodes: int) -> None:
        self.name, self.made = f"zclan{os.getpid()}", []  # type: str, list[str]
        try:
            self.switch = self._add("switch")
            for device in "wire", FABRIC:
                run(["ip", "-n", self.switch, "link", "add", "name", f"{device}-hub", "type", "bridge"])
                run(["ip", "-n", self.switch, "link", "set", f"{device}-hub", "up"])
            self.store, self.nodes = self._add("store"), [self._add(f"n{i}") for i in range(nodes)]
            self._connect(self.store, "wire", STORE)
            for i, node in enumerate(self.nodes):
                self._connect(node, "wire", address(i))
                self._connect(node, FABRIC, f"{FABRIC_NETWORK}.{11 + i}")
            self.set_congestion_control("cubic")  # the default of most systems
        except BaseException:
            self.close()
            raise

    def _add(self, what: str) -> str:
        machine = f"{self.name}-{what}"
        run(["ip", "netns", "add", machine])
        self.made.append(machine)
        run(["ip", "-n", machine, "link", "set", "lo", "up"])
        return machine

    def _port(self, machine: str, device: str) -> str:
        return f"{device}-{machine.removeprefix(self.name + '-')}"

    def _connect(self, machine: str, device: str, where: str) -> None:
        port = self._port(machine, device)
        run(["ip", "-n", machine, "link", "add", device, "type", "veth", "peer", "name", port, "netns", self.switch])
        run(["ip", "-n", machine, "addr", "add", f"{where}/24", "dev", device])
        run(["ip", "-n", machine, "link", "set", device, "up"])
        run(["ip", "-n", self.switch, "link", "set", port, "master", f"{device}-hub", "up"])

    def shape(self, machine: str, mbit: float, queue_ms: float = QUEUE_MS) -> None:
        """Limit a machine's link in both directions. Its queues are sized in time, so that scaling the link down does
        not scale its delay up."""
        queue = max(int(mbit * 125 * queue_ms), SHORTEST_QUEUE)
        burst = max(min(64 << 10, queue // 2), int(mbit * 250))  # at least 2 ms, for the kernel's timers
        for where, device in (machine, "wire"), (self.switch, self._port(machine, "wire")):
            run(["tc", "-n", where, "qdisc", "replace", "dev", device, "root", "tbf", "rate", f"{mbit}mbit",
                 "burst", str(burst), "limit", str(queue)])

    def set_congestion_control(self, name: str) -> None:
        for machine in self.store, *self.nodes:
            run(["ip", "-n", machine, "route", "replace", f"{NETWORK}.0/24", "dev", "wire", "congctl", name])

    def unplug(self, machine: str) -> None:
        run(["ip", "-n", self.switch, "link", "set", self._port(machine, "wire"), "nomaster"])

    def route_over_fabric(self, node: int) -> None:
        """Move the traffic between one node and the other nodes to the unlimited network."""
        for other in set(range(len(self.nodes))) - {node}:
            for source, target in (node, other), (other, node):
                run(["ip", "-n", self.nodes[source], "route", "add", address(target), "via",
                     f"{FABRIC_NETWORK}.{11 + target}", "src", address(source)])

    @staticmethod
    def carried(machine: str, way: str, device: str = "wire") -> int:
        """Return the bytes that a machine has received ("rx") or sent ("tx") on its link."""
        return json.loads(run(["ip", "-n", machine, "-s", "-j", "link", "show", "dev", device]))[0]["stats64"][way][
            "bytes"]

    @staticmethod
    def delivered(machine: str) -> int:
        """Return the bytes that a machine has sent, less the full-sized packets that it had to send again."""
        names, values = (line.split() for line in run([*inside(machine), "cat", "/proc/net/snmp"]).splitlines()
                         if line.startswith("Tcp:"))
        return Lan.carried(machine, "tx") - int(values[names.index("RetransSegs")]) * FRAME

    def close(self) -> None:
        for machine in reversed(self.made):
            subprocess.run(["ip", "netns", "del", machine], capture_output=True, check=False)
