# SPDX-License-Identifier: Apache-2.0
"""Calls gRPC methods with the gRPC project's library, in processes of their own.

    grpc_client.py                             makes the calls that `call` sends to its standard input
    grpc_client.py SOCKET TARGET METHOD HEX    forwards calls to TARGET, and appends these bytes to those of METHOD

A process that runs tests must never load the library. Its fork handlers ignore GRPC_ENABLE_FORK_SUPPORT, and can abort
the process when any later test forks."""

import concurrent.futures
import contextlib
import pickle
import subprocess
import sys

# A channel ignores proxies in the environment, and does not inherit an earlier channel's reconnection delay.
CHANNEL = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1)]
COMMAND = [sys.executable, "-I", __file__]

idle_clients = []  # Each ends with this process, which closes its input.


class CallError(Exception):
    """Its arguments are the name of the call's status, and the error message."""


def call(socket, method, request):
    try:
        client = idle_clients.pop()
    except IndexError:
        client = subprocess.Popen(COMMAND, stdin=subprocess.PIPE, stdout=subprocess.PIPE, cwd="/")
    pickle.dump((socket, method, request), client.stdin)
    client.stdin.flush()
    status, answer = pickle.load(client.stdout)
    idle_clients.append(client)
    if status != "OK":
        raise CallError(status, answer)
    return answer


@contextlib.contextmanager
def forwarding(socket, target, method, suffix):
    with subprocess.Popen([*COMMAND, socket, target, method, suffix.hex()], stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as forwarder:
        assert forwarder.stdout.readline() == b"listening\n"
        yield


def attempt(socket, method, request):
    with grpc.insecure_channel("unix:" + socket, CHANNEL) as channel:
        try:
            return "OK", channel.unary_unary(method)(request, timeout=200)
        except grpc.RpcError as e:
            return e.code().name, e.details()


def make_calls():
    while sys.stdin.buffer.peek(1):
        pickle.dump(attempt(*pickle.load(sys.stdin.buffer)), sys.stdout.buffer)
        sys.stdout.buffer.flush()


def forward_calls(socket, target, method, suffix):
    class Handler(grpc.GenericRpcHandler):
        def service(self, details):
            def forward(request, context):
                status, answer = attempt(target, details.method,
                                         request + bytes.fromhex(suffix if details.method == method else ""))
                return answer if status == "OK" else context.abort(grpc.StatusCode[status], answer)
            return grpc.unary_unary_rpc_method_handler(forward)

    server = grpc.server(concurrent.futures.ThreadPoolExecutor(2), [Handler()])
    server.add_insecure_port("unix:" + socket)
    server.start()
    print("listening", flush=True)
    sys.stdin.read()
    server.stop(0).wait()


if __name__ == "__main__":
    import grpc

    (forward_calls if sys.argv[1:] else make_calls)(*sys.argv[1:])
