"""Keys of 4 KB are written, and deleted as one tree. The server must return half of the memory that they took."""

import argparse
import itertools
import time

from faults.lab import Server, flood, kv, until, verdict
from faults.load.datacenter import set_keys
from faults.options import Options, positive


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--keys", type=positive, default=100_000, help="how many (default: 100000)")
    parser.add_argument("--seconds", type=positive, default=360, help="the time for returning it (default: 360)")


def main(options: Options) -> int:
    server = Server(options.binary).ready()
    empty = server.mb()
    transactions = set_keys("k/", options.keys, "v" * 4000, per_transaction=10)
    while batch := list(itertools.islice(transactions, 1000)):
        flood(server.addr, batch, 8)
    full, began = server.mb(), time.monotonic()
    server.call("KVS.Apply", kv("delete-tree", "k/"))
    returned = until(lambda: server.mb() < (empty + full) / 2, options.seconds, pause=1)
    waited = time.monotonic() - began
    return verdict(returned, f"empty {empty} MB, full {full} MB, {waited:.0f} s after the deletion {server.mb()} MB")
