"""The import of 1 GB takes no longer than Consul's own start on the same data directory.

The data is keys of 100 kB. It is measured as a log without a snapshot, and as a snapshot without a log. Both programs
are timed from their start until they serve the last key with a leader, with the files in the page cache.
"""

import argparse
import os
import shutil
import signal
import time
from pathlib import Path

from faults.lab.checks import Checks, wait_for
from faults.options import Options, positive
from faults.switching.host import Host, require_consul

_VALUE_BYTES = 100_000


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--megabytes", type=positive, default=1000, help="size of the data")
    parser.add_argument("--store", choices=["wal", "boltdb"], default="wal", help="Consul's log store")


def _start_seconds(host: Host, binary: Path, last_key: str) -> float:
    """Starts a program on a copy of the data directory."""
    original = host.data
    host.conf["data_dir"] = str(shutil.copytree(original, host.dir / "copy"))
    os.sync()
    host.binary = binary
    began = time.monotonic()
    host.start()
    wait_for("the last key is served", lambda: host.api("GET", f"kv/{last_key}?keys"), 600)
    seconds = time.monotonic() - began
    host.stop(signal.SIGKILL)
    shutil.rmtree(host.data)
    host.conf["data_dir"] = str(original)
    return seconds


def main(options: Options) -> int:
    consul, checks = require_consul(options), Checks()
    store = {"backend": options.store}
    host = Host(consul, "s1", raft_logstore=store, raft_snapshot_threshold=1 << 30, raft_trailing_logs=1).start()
    host.serves()
    keys = [f"data/{number:06}" for number in range(options.megabytes * 1_000_000 // _VALUE_BYTES)]
    for key in keys:
        host.api("PUT", f"kv/{key}", os.urandom(_VALUE_BYTES))
    for form in ("log", "snapshot"):
        if form == "snapshot":
            host.conf.update(raft_snapshot_threshold=1, raft_snapshot_interval="1s")
            host.binary = consul
            host.start()
            wait_for("Consul has taken a snapshot", lambda: "snapshot complete up to" in host.log(), 600)
            host.conf.update(raft_snapshot_threshold=1 << 30)
        host.stop()
        theirs, ours = (_start_seconds(host, binary, keys[-1]) for binary in (consul, options.binary))
        took = host.log().rpartition("took=")[2].split()[0]
        text = f"{form}: proconsul imports in {took} and serves after {ours:.1f} s, Consul after {theirs:.1f} s"
        checks.check(ours <= theirs, text)
    return checks.exit_code()
