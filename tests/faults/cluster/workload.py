"""The writers and readers that run while faults are injected."""

import json
import time

from faults.cluster import judge
from faults.cluster.cluster import Cluster
from faults.cluster.go_client import Session
from faults.lab import work_dir
from faults.lab.processes import run


class Workload:
    """Starts at once. `flags` are those of `client workload`."""

    def __init__(self, cluster: Cluster, seed: int, *flags: object) -> None:
        self._cluster, self._history = cluster, work_dir() / "history.jsonl"
        self._session = Session(cluster.client, "workload", "-history", self._history, "-seed", seed, *flags)
        self.pid = self._session.pid
        self._first_term, self._began = cluster.term(), time.time()
        self.update_servers()
        time.sleep(2)  # so that the first fault hits requests in flight

    def update_servers(self) -> None:
        self._session.send("servers " + " ".join(node.address for node in self._cluster.nodes))

    def finish(self) -> judge.Report:
        """Waits for a healthy cluster, stops, and compares the stores with each other and with the history."""
        cluster = self._cluster
        cluster.wait_healthy()
        time.sleep(1)
        terms = cluster.term() - self._first_term
        self._session.send("stop")
        summary = self._session.receive()
        differences = cluster.differing_stores()
        stores = [cluster.dump_file(node) for node in (cluster.nodes if differences else cluster.nodes[:1])]
        verdicts = [
            json.loads(run(cluster.client, "judge", self._history, store)) for store in stores if store.exists()
        ]
        if not verdicts:
            return judge.Report(judge.store_faults(differences))
        worst = max(verdicts, key=lambda verdict: verdict["anomalies"])
        writes = self.steady_writes()
        figures = {
            **summary,
            "terms": terms,
            **worst,
            **judge.availability(writes, cluster.events, self._began),
            "write_ms": judge.latency_ms(writes),
        }
        return judge.Report(judge.history_faults(worst) + judge.store_faults(differences), figures)

    def steady_writes(self) -> list[judge.Write]:
        """The writes that went to each server ten times a second. The history is complete after `finish`."""
        with self._history.open() as lines:
            operations = [operation for operation in map(json.loads, lines) if operation["key"].startswith("pulse/")]
        return [judge.Write(op["start"] / 1e6, op["end"] / 1e6, op["out"] == "ok", op["server"]) for op in operations]
