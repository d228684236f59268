"""A server and a client on grpcio, with default settings. ../peers.py describes the orders and the messages.

`grpcio_peer.py server [NAME THREADS HEALTH]` prints its port. `grpcio_peer.py client` reads orders.
"""

import os
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc
from google.protobuf.wrappers_pb2 import StringValue  # On the wire, it is `echo.Text`.
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

KINDS = {"Say": "unary_unary", "Split": "unary_stream", "Join": "stream_unary", "Chat": "stream_stream"}


def encode(text: str) -> bytes:
    return bytes(StringValue(value=text).SerializeToString())


def decode(message: bytes) -> str:
    return str(StringValue.FromString(message).value)


class Echo:
    def __init__(self, name: str) -> None:
        self._name = name

    def _reply(self, request: str, rest: Iterator[str] | None = None) -> str:
        reply_bytes, delay_ms = map(int, request.split(" ", 2)[:2])
        time.sleep(delay_ms / 1000)
        return f"{self._name} {1 + sum(1 for _ in rest or ())} ".ljust(reply_bytes, "x")

    def say(self, request: str, _context: object) -> str:
        return self._reply(request)

    def split(self, request: str, _context: object) -> Iterator[str]:
        return (self._reply(request) for _ in range(int(request.split(" ", 3)[2])))

    def join(self, requests: Iterator[str], _context: object) -> str:
        return self._reply(next(requests), requests)

    def chat(self, requests: Iterator[str], _context: object) -> Iterator[str]:
        return map(self._reply, requests)


class Tracing:
    """An interceptor that wraps the handlers of streams, as those for logs and traces do.

    The stock health service needs no thread for a watch, but a wrapped one does.
    """

    def intercept_service(self, continuation: Callable[[object], Any], details: object) -> object:
        handler = continuation(details)
        if not handler or not handler.unary_stream:
            return handler
        return handler._replace(unary_stream=lambda request, context: handler.unary_stream(request, context))


def serve(name: str = "grpcio", threads: str = "600", status: str = "SERVING") -> None:
    server, echo = grpc.server(ThreadPoolExecutor(int(threads)), interceptors=[Tracing()]), Echo(name)
    handlers = {
        method: getattr(grpc, f"{kind}_rpc_method_handler")(getattr(echo, method.lower()), decode, encode)
        for method, kind in KINDS.items()
    }
    server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler("echo.Echo", handlers)])
    statuses = health.HealthServicer()
    for service in ("", "echo.Echo"):
        statuses.set(service, health_pb2.HealthCheckResponse.ServingStatus.Value(status))
    health_pb2_grpc.add_HealthServicer_to_server(statuses, server)
    port = server.add_insecure_port("127.0.0.1:0")
    server.start()
    print(port, flush=True)
    server.wait_for_termination()


def call(channel: Any, method: str, order: dict[str, int]) -> str:
    request = "{reply_bytes} {delay_ms} {messages} ".format(**order).ljust(order["request_bytes"], "x")

    def requests() -> Iterator[str]:
        for sent in range(order["messages"]):
            time.sleep(order["send_gap_ms"] / 1000 if sent else 0)
            yield request

    kind = KINDS[method]
    stub = getattr(channel, kind)(f"/echo.Echo/{method}", encode, decode)
    server, messages = "", 0
    try:
        response = stub(request if kind.startswith("unary") else requests())
        for reply in [response] if kind.endswith("unary") else response:
            server, count, _ = reply.split(" ", 2)
            messages += int(count) if len(reply) >= order["reply_bytes"] else 0
            time.sleep(order["read_gap_ms"] / 1000 if messages < order["slow_reads"] else 0)
    except grpc.RpcError as error:
        return f"{error.code().name} {error.details()!r}"
    return f"OK {server}" if messages == order["messages"] else "DATA_LOSS messages are missing"


def caller(channel: Any, method: str, order: dict[str, int]) -> None:
    for _ in range(order["calls"]):
        os.write(1, f"{order['id']} {call(channel, method, order)}\n".encode())
    os.write(1, f"{order['id']} done\n".encode())


def take_orders() -> None:
    for line in sys.stdin:
        words = dict(word.split("=") for word in line.split())
        order = {key: int(value) for key, value in words.items() if value.isdecimal()}
        # Channels would share their connection, and no connection would be quiet.
        options = [("grpc.use_local_subchannel_pool", 1), ("grpc.enable_http_proxy", 0)]
        channel = grpc.insecure_channel(f"127.0.0.1:{words['ports']}", options)
        for _ in range(order["callers"]):
            threading.Thread(target=caller, args=(channel, words["method"], order), daemon=True).start()


if __name__ == "__main__":
    if sys.argv[1] == "server":
        serve(*sys.argv[2:])
    else:
        take_orders()
