"""Costly requests over HTTP, DNS and xDS. Each goes to a new server, and to a client agent of another."""

import contextlib
import re
import signal
import socket
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection, HTTPException

from faults.costly.interfaces.cases import CASES, Case, Request
from faults.costly.interfaces.node import Node, deployment, dns_query
from faults.costly.measure import PING_SECONDS_MAX, Cost, Meter, Runaway, cpu_until_readable
from faults.costly.trial import PING_ATTEMPTS
from faults.lab import CALL_ERRORS, verdict
from faults.options import Options


def matching(pattern: str) -> list[Case]:
    return [case for case in CASES if re.search(pattern, case.name)]


def run(options: Options, cases: Sequence[Case]) -> int:
    failed = 0
    print(f"{'':5} {'agent':6} {Cost.HEADING}  request")
    for case in cases:
        for role in ("server", "client"):
            for _ in range(PING_ATTEMPTS):
                with deployment(options.binary, with_client=role == "client") as nodes:
                    cost, response = _measure(nodes, case.prepare(nodes[-1]), case.calls)
                violations = case.violations(cost, response)
                if cost.ping_seconds < PING_SECONDS_MAX or len(violations) > 1:
                    break
            shown = f" -> {response[:160]!a}" if options.verbose else ""
            print(f"{'FAULT' if violations else 'ok':5} {role:6} {cost}  {case.name}{shown}")
            print("".join(f"        {text}\n" for text in violations), end="", flush=True)
            failed += bool(violations)
    return verdict(not failed, f"{len(cases)} requests to two agents each, {failed} of which break the rule")


def _measure(nodes: Sequence[Node], request: Request, calls: int) -> tuple[Cost, str]:
    """Runs the request, and pings the last node over HTTP and DNS until it has its response."""
    for node in nodes:
        node.settle()
    term = nodes[0].term()
    meters = [Meter(node, calls) for node in nodes]
    longest_ping = 0.0
    stopped = False
    with ThreadPoolExecutor(1) as threads:
        running = threads.submit(request)
        try:
            while not running.done():
                longest_ping = max(longest_ping, _ping(nodes[-1], meters))
                time.sleep(0.01)
            for meter in meters:
                meter.update()
        except (*CALL_ERRORS, HTTPException, StopIteration, Runaway):  # an ended process has no figures
            stopped = True
            for node in nodes:
                node.stop(signal.SIGKILL)
    memory = max(meter.peak - meter.resident_before for meter in meters)
    cost = Cost(
        cpu_seconds=max(meter.cpu_seconds for meter in meters),
        memory_mib=memory,
        ping_seconds=longest_ping,
        total_memory_mib=memory,
        election=not stopped and nodes[0].term() != term,
        stopped=stopped,
    )
    return cost, repr(running.exception()) if running.exception() else running.result()


def _ping(node: Node, meters: Sequence[Meter]) -> float:
    with contextlib.closing(HTTPConnection(*node.address("http"))) as conn:
        conn.request("GET", "/")
        waited = cpu_until_readable(node, conn.sock, meters)
        conn.getresponse().read()
    with socket.socket(type=socket.SOCK_DGRAM) as udp:
        udp.connect(node.address("dns"))
        udp.send(dns_query("7f000001.addr.dc1.consul", "A"))
        return max(waited, cpu_until_readable(node, udp, meters))
