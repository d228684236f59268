"""Each of many services has the blocking query of a transparent proxy, Internal.IntentionUpstreams.

One intention gives ten of them a new upstream, while five other intentions are written a second. All ten must get their
response in time.
"""

import argparse
import contextlib
import select
import time
import uuid

from faults.lab import ACL, Conn, Json, S, Server, entry, flood, request, verdict, wait_for
from faults.options import Options, UsageError, positive

_AFFECTED = 10
_WRITE_INTERVAL_S = 0.2
_WATCH_S = 30


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--services", type=positive, default=2000, help="how many (default: 2000)")
    parser.add_argument("--within-ms", type=positive, default=500, help="the limit for all ten (default: 500)")


def validate(options: Options) -> None:
    if options.services < 2 * _AFFECTED:
        raise UsageError(f"--services must be at least {2 * _AFFECTED}")


def main(options: Options) -> int:
    server = Server(options.binary, acl=ACL).ready()
    names = [f"svc-{number}" for number in range(options.services)]
    instances = ({"Node": f"node-{name}", "Address": "10.0.0.1", "Service": {"Service": name}} for name in names)
    flood(server.addr, (request("Catalog.Register", instance) for instance in instances), 32)
    with contextlib.ExitStack() as stack:
        writer = stack.enter_context(server.conn())
        wait_for("intentions can be written", lambda: _allow(writer, "other", ["first"]))
        blocking = {"MinQueryIndex": server.last_index(), "MaxQueryTime": 600 * S}
        proxies = {name: stack.enter_context(server.conn()) for name in names}
        for name, conn in proxies.items():
            conn.send("Internal.IntentionUpstreams", {"ServiceName": name} | blocking)
        server.settle()
        affected = names[1 :: len(names) // _AFFECTED][:_AFFECTED]
        began, cpu = time.monotonic(), server.cpu()
        _allow(writer, names[0], affected)
        responses, writes = _write_until_responses(writer, [proxies[name] for name in affected])
        took, cpu = time.monotonic() - began, server.cpu() - cpu
    updated = sum([upstream["Name"] for upstream in response["Services"] or []] == names[:1] for response in responses)
    text = f"{updated} of {_AFFECTED} updated after {took:.2f} s, {writes} other writes and {cpu:.2f} s of CPU"
    return verdict(updated == _AFFECTED and took * 1000 < options.within_ms, text)


def _allow(conn: Conn, destination: str, sources: list[str]) -> bool:
    allowed = [{"Name": source, "Action": "allow"} for source in sources]
    conn.call("ConfigEntry.Apply", entry({"Kind": "service-intentions", "Name": destination, "Sources": allowed}))
    return True


def _write_until_responses(writer: Conn, proxies: list[Conn]) -> tuple[list[Json], int]:
    """Writes unrelated intentions until all proxies have a response. Returns the responses and the number of writes."""
    waiting, poll = {conn.s.fileno(): conn for conn in proxies}, select.poll()
    for descriptor in waiting:
        poll.register(descriptor, select.POLLIN)
    responses, writes = [], 0
    deadline, next_write = time.monotonic() + _WATCH_S, time.monotonic() + _WRITE_INTERVAL_S
    while waiting and time.monotonic() < deadline:
        for descriptor, _ in poll.poll(max(0.0, next_write - time.monotonic()) * 1000):
            poll.unregister(descriptor)
            responses.append(waiting.pop(descriptor).reply())
        if waiting and time.monotonic() >= next_write:
            writes += _allow(writer, "other", [uuid.uuid4().hex])
            next_write = time.monotonic() + _WRITE_INTERVAL_S
    return responses, writes
