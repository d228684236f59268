"""A costly read runs on each of two cores while another connection pings; then one blocks beside a watch of a key.

The measure is the CPU time that the server spends while the ping or the watch waits. It must be less than half of what
one costly read takes, and less than 0.4 s; a wait below 0.05 s always passes.
"""

import os
import time
from concurrent.futures import ThreadPoolExecutor

from faults.lab import Checks, Failure, Json, Refused, S, Server, flood, kv, request
from faults.options import Options

_METHOD = "Health.ChecksInState"


def main(options: Options) -> int:
    cores = sorted(os.sched_getaffinity(0))[:2]
    os.sched_setaffinity(0, cores)  # the server inherits this
    server = Server(options.binary).ready()
    flood(server.addr, (_register(node, "HTTP GET /health: 200 OK") for node in range(1000)), 32)
    server.settle()
    query, cost = _costly_query(server)
    limit = max(0.05, min(0.4, cost / 2))
    print(f"one read takes {cost:.2f} s of CPU; the limit for a wait is {limit:.2f} s")
    checks = Checks()
    ping = _longest_ping(server, query, len(cores))
    checks.check(ping < limit, f"a ping waited for {ping:.2f} s of the server's CPU")
    watch = _watch_behind_blocking_query(server, query)
    checks.check(watch < limit, f"a watch waited for {watch:.2f} s of the server's CPU behind one blocking query")
    return checks.exit_code()


def _register(node: int, output: str) -> bytes:
    checks = [{"CheckID": f"c{number}", "Output": output} for number in range(20)]
    return request("Catalog.Register", {"Node": f"n{node}", "Address": "10.0.0.1", "Checks": checks})


def _costly_query(server: Server) -> tuple[Json, float]:
    """A query with a long filter that the server still accepts, and its CPU time."""
    for expressions in (500, 250, 120, 60, 30, 15):
        text = " or ".join(f'Output matches "[a-z]+ x{number}"' for number in range(expressions))
        query, before = {"State": "any", "Filter": text}, server.cpu()
        try:
            server.call(_METHOD, query, timeout=300)
        except Refused as error:
            print(f"a filter of {expressions} regular expressions is refused: {str(error)[-160:]}")
        else:
            return query, server.cpu() - before
    raise Failure("the server refuses every filter, so there is no costly read to measure")


def _longest_ping(server: Server, query: Json, readers: int) -> float:
    longest = 0.0
    with server.conn() as conn, ThreadPoolExecutor(readers) as pool:
        conn.call("Status.Ping")
        reads = []
        for _ in range(readers):
            reads.append(pool.submit(server.call, _METHOD, query, timeout=300))
            time.sleep(0.02)  # so that the next read finds this one's thread busy
        while not all(read.done() for read in reads):
            before = server.cpu()
            conn.call("Status.Ping")
            longest = max(longest, server.cpu() - before)
            time.sleep(0.02)
        for read in reads:
            read.result()
    return longest


def _watch_behind_blocking_query(server: Server, query: Json) -> float:
    blocking = {"MinQueryIndex": server.last_index(), "MaxQueryTime": 600 * S}
    with server.conn() as reader, server.conn() as watcher, server.conn() as writer:
        reader.send(_METHOD, query | blocking)
        watcher.send("KVS.Get", {"Key": "ready"} | blocking)
        server.settle()
        flood(server.addr, [_register(0, "changed")])
        time.sleep(0.02)  # so that the costly query is being evaluated again
        before = server.cpu()
        writer.call("KVS.Apply", kv("set", "ready", "changed"))
        watcher.reply()
        return server.cpu() - before
