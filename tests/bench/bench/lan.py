# SPDX-License-Identifier: Apache-2.0
"""A simulated LAN: network namespaces connected to a switch by rate-limited links. The nodes also share
a second, unlimited network on their interface FABRIC, as GPU servers do for their collectives."""

import json
import os
import subprocess

from .machine import run

NETWORK = "10.203.0"
STORE = f"{NETWORK}.2"
FABRIC, FABRIC_NETWORK = "fabric", "10.203.1"


def inside(machine: str) -> list[str]:
    """Return the command prefix that runs a command on `machine`, with this process's files and mounts."""
    return ["nsenter", f"--net=/run/netns/{machine}"]


def address(i: int) -> str:
    return f"{NETWORK}.{11 + i}"


class Lan:
    """A network of one store and several nodes."""

    def __init__(self, nodes: int) -> None:
        self.name, self.made, self.shaped = f"zclan{os.getpid()}", [], set()  # type: str, list[str], set[str]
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

    def shape(self, machine: str, mbit: float) -> None:
        """Limit a machine's link in both directions. The queue is bounded like a switch's, because an unbounded
        queue would hide packet loss."""
        for where, device in (machine, "wire"), (self.switch, self._port(machine, "wire")):
            if machine not in self.shaped:
                run(["tc", "-n", where, "qdisc", "add", "dev", device, "root", "handle", "1:", "htb", "default", "10"])
            run(["tc", "-n", where, "class", "replace", "dev", device, "parent", "1:", "classid", "1:10", "htb",
                 "rate", f"{mbit}mbit", "burst", "64k", "cburst", "64k", "quantum", "60000"])
            run(["tc", "-n", where, "qdisc", "replace", "dev", device, "parent", "1:10", "bfifo", "limit", "1m"])
        self.shaped.add(machine)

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

    def close(self) -> None:
        for machine in reversed(self.made):
            subprocess.run(["ip", "netns", "del", machine], capture_output=True, check=False)
