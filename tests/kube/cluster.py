# SPDX-License-Identifier: Apache-2.0
"""A Kubernetes cluster of two nodes, made of namespaces on this machine.

The calling process must have its own network, mount and PID namespaces. The control plane runs in them, and each node
has further ones. The only network is 10.214.0.0/16, and neither the control plane nor a node has a default route."""

import contextlib
import glob
import hashlib
import io
import json
import os
import re
import socket
import ssl
import struct
import subprocess
import tarfile
import threading
import time
import urllib.error
import urllib.request

from servers.s3 import CACHE

TOOLS = os.path.join(CACHE, "kube")
HOST = "10.214.0.1"
NODES = ["node-1", "node-2"]
# Imported under two names, which Kubernetes treats as an upgrade. Workloads use it too, for its shell.
IMAGES = ["localhost/zcache:1", "localhost/zcache:2"]
PREVIOUS = "localhost/zcache:previous"
SANDBOX = "localhost/sandbox:1"
CONTROLLERS = ("daemonset,serviceaccount,persistentvolume-binder,pvc-protection,pv-protection,garbagecollector,"
               "nodelifecycle,resourcequota,job,statefulset,deployment,replicaset,"
               "root-ca-certificate-publisher-controller")
API_SERVICE = "10.214.255.1"  # the address of the Service `kubernetes`
RESTRICTED = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}, "runAsNonRoot": True,
              "runAsUser": 1000, "runAsGroup": 1000, "seccompProfile": {"type": "RuntimeDefault"}}

# Process 1 of a node. The kubelet would set the sysctls for the whole machine, so plain files cover them.
BOOT = """
mount --bind lib /var/lib
mount --bind log /var/log
mount -t tmpfs tmpfs /run
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    name=${setting%=*}
    echo "${setting#*=}" >"/run/${name##*/}"
    mount --bind "/run/${name##*/}" "/proc/sys/$name"
done
mount --make-rshared /
hostname "node-$1"
echo ready
read -r _
ip link set lo up
ip address add "10.214.0.1$1/24" dev eth0
ip link set eth0 up
ip route add "10.214.$((3 - $1)).0/24" via "10.214.0.1$((3 - $1))"
ip route add 10.214.255.0/24 via 10.214.0.1
containerd --config containerd.toml >/var/log/containerd 2>&1 &
until [ -S /run/containerd/containerd.sock ]; do sleep 0.2; done
for archive in ../*.tar; do ctr -n k8s.io images import "$archive" >>/var/log/import 2>&1; done
kubelet --config kubelet.json --kubeconfig ../kubeconfig --node-ip "10.214.0.1$1" >/var/log/kubelet 2>&1 &
wait
"""

# Without cgroups from the kubelet, runc creates a container's cgroups below those of the test.
CONTAINERD = """
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{sandbox}"
restrict_oom_score_adj = true
disable_cgroup = true
disable_apparmor = true
[plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
runtime_type = "io.containerd.runc.v2"
base_runtime_spec = "{dir}/container.json"
[plugins."io.containerd.grpc.v1.cri".cni]
bin_dir = "{tools}/debian/usr/lib/cni"
conf_dir = "{dir}/cni"
"""

KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "cgroupDriver": "cgroupfs", "cgroupsPerQOS": False, "enforceNodeAllocatable": [], "failSwapOn": False,
    "failCgroupV1": False, "oomScoreAdj": 0, "makeIPTablesUtilChains": False, "volumePluginDir": "/var/lib/flexvolume",
    "clusterDNS": [HOST], "clusterDomain": "cluster.local", "resolvConf": "",
    "syncFrequency": "15s",  # how often volumes are published again
    "evictionHard": {"nodefs.available": "0%"}, "imageGCHighThresholdPercent": 100,  # the disk is the machine's
}


def wait_for(condition, message, seconds=180):
    end = time.monotonic() + seconds
    while not (value := condition()):
        assert time.monotonic() < end, f"{message} within {seconds} s"
        time.sleep(0.5)
    return value


def write(path, content):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="utf-8") as f:
        f.write(content if isinstance(content, str) else json.dumps(content))


def add_member(archive, name, data=b"", **attributes):
    info = tarfile.TarInfo(name)
    info.size, info.mode = len(data), 0o755
    for attribute, value in attributes.items():
        setattr(info, attribute, value)
    archive.addfile(info, io.BytesIO(data))


def write_images(path, binary, images):
    """Writes images with the given zcache, its libraries and busybox, in the format of `docker save`. `images`
    is a list of (names, entry point)."""
    libraries = re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", binary], text=True))
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as root:
        for source, name in [(binary, "/bin/zcache"), *((file, file) for file in ["/bin/busybox", *libraries])]:
            # The image has no ld.so.cache, and the previous release may use a library in its compiler's directory.
            root.add(source, name if name.startswith(("/bin", "/lib")) else "/lib/" + os.path.basename(name))
        for applet in set(subprocess.check_output(["/bin/busybox", "--list"], text=True).split()) - {"busybox"}:
            add_member(root, "bin/" + applet, type=tarfile.SYMTYPE, linkname="busybox")
        add_member(root, "etc/passwd", b"root:x:0:0::/root:/bin/sh\n")
        add_member(root, "tmp", type=tarfile.DIRTYPE, mode=0o1777)
    write_layer(path, layer, images, ["PATH=/bin"])


def write_layer(path, layer, images, env):
    """Writes images that have one layer, the tar file in the BytesIO `layer`."""
    rootfs = {"type": "layers", "diff_ids": ["sha256:" + hashlib.sha256(layer.getvalue()).hexdigest()]}
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    manifest = []
    with tarfile.open(path, "w") as archive:
        add_member(archive, "layer.tar", layer.getvalue())
        for names, command in images:
            config = {"architecture": architecture, "os": "linux", "rootfs": rootfs,
                      "config": {"Entrypoint": command, "Env": env}}
            add_member(archive, command[0] + ".json", json.dumps(config).encode())
            manifest.append({"Config": command[0] + ".json", "RepoTags": names, "Layers": ["layer.tar"]})
        add_member(archive, "manifest.json", json.dumps(manifest).encode())


def relay_api_service():
    """Connects pods to the API server, in place of kube-proxy."""
    def copy(source, target):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    with socket.create_server((API_SERVICE, 443)) as server:
        while True:
            ends = server.accept()[0], socket.create_connection((HOST, 6443))
            for pair in ends, ends[::-1]:
                threading.Thread(target=copy, args=pair, daemon=True).start()


class Cluster:
    def __init__(self, work, binary):
        self.work, self.binary, self.processes, self.nodes = work, binary, [], {}
        self.env = {"PATH": f"{TOOLS}/conda/bin:{TOOLS}/debian/usr/bin:{TOOLS}/debian/usr/sbin:/usr/sbin:/usr/bin",
                    "KUBECONFIG": work + "/kubeconfig", "HOME": work, "AWS_EC2_METADATA_DISABLED": "true"}
        tls = ssl.create_default_context()
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE  # the server makes its own certificate
        self.http = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                                urllib.request.HTTPSHandler(context=tls))

    def run(self, *command, check=True):
        r = subprocess.run(command, env=self.env, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                           timeout=900, check=False)
        assert r.returncode == 0 or not check, f"{' '.join(command)}: status {r.returncode}\n{r.stdout}{r.stderr}"
        return r.stdout if check else r.stdout + r.stderr

    def on_node(self, node, *command, check=True):
        return self.run("nsenter", "--target", str(self.nodes[node]), "--mount", "--pid", "--net", *command,
                        check=check)

    def api(self, path, body=None, method=None):
        """Sends a request to the API server. Returns the response, or None if a GET finds no object."""
        request = urllib.request.Request(
            f"https://{HOST}:6443{path}", None if body is None else json.dumps(body).encode(),
            {"Authorization": "Bearer token", "Content-Type": "application/json"}, method=method)
        try:
            with self.http.open(request, timeout=60) as response:
                text = response.read().decode()
                return json.loads(text) if "json" in response.headers.get("Content-Type", "") else text
        except urllib.error.HTTPError as e:
            assert e.code == 404 and request.get_method() == "GET", f"{path}: {e.read().decode()}"
            return None

    def pods(self, app):
        return self.api(f"/api/v1/pods?labelSelector=app%3D{app}")["items"]

    def put_secret(self, namespace, name, values):
        path = f"/api/v1/namespaces/{namespace}/secrets"
        body = {"metadata": {"name": name}, "stringData": values}
        if self.api(f"{path}/{name}"):
            self.api(f"{path}/{name}", body, "PUT")
        else:
            self.api(path, body)

    def start(self, *command):
        with open(f"{self.work}/{command[0]}.log", "wb") as log:
            self.processes.append(subprocess.Popen(command, env=self.env, cwd=self.work, stdin=subprocess.DEVNULL,
                                                   stdout=log, stderr=log))

    def start_control_plane(self):
        write(self.work + "/tokens", "token,admin,admin,system:masters\n")
        write(self.work + "/kubeconfig", {
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "clusters": [{"name": "test", "cluster": {"server": f"https://{HOST}:6443",
                                                      "insecure-skip-tls-verify": True}}],
            "users": [{"name": "test", "user": {"token": "token"}}]})
        self.run("openssl", "genrsa", "-out", self.work + "/key")
        self.start("etcd", "--data-dir", "etcd", "--unsafe-no-fsync", "--listen-client-urls", "http://127.0.0.1:2379",
                   "--advertise-client-urls", "http://127.0.0.1:2379")
        self.start("kube-apiserver", "--etcd-servers", "http://127.0.0.1:2379", "--advertise-address", HOST,
                   "--cert-dir", "certificates", "--service-cluster-ip-range", "10.214.255.0/24",
                   "--token-auth-file", "tokens", "--authorization-mode", "RBAC", "--allow-privileged",
                   "--service-account-issuer", "https://cluster", "--service-account-signing-key-file", "key",
                   "--service-account-key-file", "key", "--kubelet-preferred-address-types", "InternalIP")

        def ready():
            with contextlib.suppress(OSError, AssertionError):
                return self.api("/readyz")
        wait_for(ready, "the API server is not ready")
        common = ["--kubeconfig", "kubeconfig", "--leader-elect=false", "--secure-port=0"]
        self.start("kube-controller-manager", *common, "--controllers", CONTROLLERS,
                   "--root-ca-file", "certificates/apiserver.crt")
        self.start("kube-scheduler", *common)

    def container_defaults(self):
        """Returns containerd's defaults without their resource limits, which may exceed this machine's."""
        spec = json.loads(self.run("ctr", "oci", "spec"))
        del spec["process"]["rlimits"]
        return spec

    def start_node(self, number):
        name = f"node-{number}"
        directory = f"{self.work}/{name}"
        for below in "lib", "log":
            os.makedirs(f"{directory}/{below}")
        write(directory + "/kubelet.json", KUBELET)
        write(directory + "/containerd.toml", CONTAINERD.format(sandbox=SANDBOX, tools=TOOLS, dir=directory))
        write(directory + "/container.json", self.container_defaults())
        write(directory + "/cni/bridge.conflist", {"cniVersion": "1.0.0", "name": "pods", "plugins": [{
            "type": "bridge", "bridge": "cni0", "isGateway": True, "ipam": {
                "type": "host-local", "ranges": [[{"subnet": f"10.214.{number}.0/24"}]],
                "routes": [{"dst": "10.214.0.0/16"}]}}]})
        process = subprocess.Popen(
            ["unshare", "--mount", "--pid", "--uts", "--ipc", "--net", "--fork", "--kill-child", "--mount-proc",
             "bash", "-ec", BOOT, "bash", str(number)],
            env=self.env, cwd=directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.processes.append(process)
        assert process.stdout.readline() == "ready\n", f"{name} does not start"
        with open(f"/proc/{process.pid}/task/{process.pid}/children", encoding="ascii") as f:
            self.nodes[name] = int(f.read())
        self.run("ip", "link", "add", name, "up", "master", "lan", "type", "veth", "peer", "name", "eth0", "netns",
                 str(self.nodes[name]))
        self.run("ip", "route", "add", f"10.214.{number}.0/24", "via", f"10.214.0.1{number}")
        process.stdin.write("the network is connected\n")
        process.stdin.flush()

    def addresses(self, name):
        """Resolves the chart's headless service and the pods with a subdomain. Returns None for any other name."""
        if name == "zcache.zcache.svc.cluster.local":
            return [pod["status"]["podIP"] for pod in self.pods("zcache") if "podIP" in pod["status"]]
        if not (found := re.fullmatch(r"([\w-]+)\.([\w-]+)\.([\w-]+)\.svc\.cluster\.local", name)):
            return None
        return [pod["status"]["podIP"] for pod in self.api(f"/api/v1/namespaces/{found[3]}/pods")["items"]
                if (pod["spec"].get("hostname"), pod["spec"].get("subdomain")) == found.group(1, 2)
                and "podIP" in pod["status"]] or None

    def serve_dns(self, server):
        while True:
            query, client = server.recvfrom(512)
            end, labels = 12, []
            while query[end]:
                labels.append(query[end + 1:end + 1 + query[end]].decode())
                end += 1 + query[end]
            end += 1
            found = self.addresses(".".join(labels))
            known, addresses = found is not None, found if found and query[end:end + 2] == b"\0\1" else []
            header = query[:2] + struct.pack(">5H", 0x8580 if known else 0x8583, 1, len(addresses), 0, 0)
            records = [struct.pack(">3HIH", 0xC00C, 1, 1, 1, 4) + socket.inet_aton(a) for a in addresses]
            server.sendto(header + query[12:end + 4] + b"".join(records), client)

    def boot(self, previous_binary):
        for command in "link set lo up", "link add lan up type bridge", f"address add {HOST}/24 dev lan", \
                f"address add {API_SERVICE}/32 dev lan":
            self.run("ip", *command.split())
        dns = socket.socket(type=socket.SOCK_DGRAM)
        dns.bind((HOST, 53))
        threading.Thread(target=self.serve_dns, args=[dns], daemon=True).start()
        threading.Thread(target=relay_api_service, daemon=True).start()
        write_images(self.work + "/images.tar", self.binary, [(IMAGES, ["zcache"]), ([SANDBOX], ["sleep", "1000000"])])
        write_images(self.work + "/previous.tar", previous_binary, [([PREVIOUS], ["zcache"])])
        self.start_control_plane()
        for number in 1, 2:
            self.start_node(number)
        wait_for(lambda: sum(not node["spec"].get("taints") for node in self.api("/api/v1/nodes")["items"]) == 2,
                 "the nodes are not ready", 1200)  # each node first unpacks the images

    def shut_down(self):
        """Kills the nodes and the control plane, and removes the cgroups of the containers that were running."""
        containers = [os.path.basename(path) for pid in self.nodes.values()
                      for path in glob.glob(f"/proc/{pid}/root/run/containerd/runc/k8s.io/*")]
        for process in reversed(self.processes):
            process.kill()
            process.wait()
        for pid in self.nodes.values():
            with contextlib.suppress(ChildProcessError):
                os.waitpid(pid, 0)  # the caller is process 1, so it inherits the nodes
        for top, _, _ in os.walk("/sys/fs/cgroup", topdown=False):
            if os.path.basename(top) in containers:
                os.rmdir(top)
