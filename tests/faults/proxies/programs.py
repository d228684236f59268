"""nginx, HAProxy and Envoy before one gRPC server.

Each has either the least configuration that passes gRPC, or also the lines of docs/develop/proxies.md.
"""

import json
import os
import signal
import socket
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from faults.lab import Json, free_ports, wait_for
from faults.proxies.peers import Rig

NGINX_LINES = "client_max_body_size 0; client_body_timeout 1h; grpc_read_timeout 1h; grpc_send_timeout 1h;"
_HAPROXY_TIMEOUTS = {False: "50s", True: "1h"}
"""HAProxy has no timeouts of its own, and warns of that. 50 s is what Debian's package configures."""
_ENVOY_TYPES = "type.googleapis.com/envoy"


@dataclass(frozen=True)
class Proxy:
    port: int
    reload: Callable[[], None]


def nginx(rig: Rig, server: int, is_tuned: bool, more: str = "") -> Proxy:
    [port] = free_ports(1)
    folders = " ".join(f"{use}_temp_path {use};" for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    config = rig.directory / f"nginx-{port}.conf"
    config.write_text(f"""
        daemon off; user root; pid nginx-{port}.pid; error_log stderr;
        events {{}}
        http {{
            access_log off; {folders}
            server {{
                listen 127.0.0.1:{port} http2; {NGINX_LINES if is_tuned else ""} {more}
                location / {{ grpc_pass 127.0.0.1:{server}; }}
            }}
        }}""")
    # nginx's workers outlive a master that is killed, but not the end of their PID namespace.
    unshare = rig.start(
        ["unshare", "--pid", "--kill-child", "nginx", "-e", "stderr", "-p", rig.directory, "-c", config]
    )
    children = Path(f"/proc/{unshare.pid}/task/{unshare.pid}/children")
    return _listening(port, lambda: os.kill(int(children.read_text()), signal.SIGHUP))


def haproxy(rig: Rig, server: int, is_tuned: bool) -> Proxy:
    [port] = free_ports(1)
    config = rig.directory / f"haproxy-{port}.cfg"
    lines = [
        "listen grpc",
        "mode http",
        f"bind 127.0.0.1:{port} proto h2",
        f"server only 127.0.0.1:{server} proto h2",
        "timeout connect 5s",
        *(f"timeout {side} {_HAPROXY_TIMEOUTS[is_tuned]}" for side in ("client", "server")),
    ]
    config.write_text("\n".join(lines) + "\n")
    # Without -n, it sizes its tables for all the descriptors that it may open.
    master = rig.start(["haproxy", "-W", "-db", "-n", 2000, "-f", config])
    return _listening(port, lambda: master.send_signal(signal.SIGUSR2))


def envoy(rig: Rig, server: int, is_tuned: bool) -> Proxy:
    [port] = free_ports(1)
    listeners, version = rig.directory / f"listeners-{port}.json", 0

    def write_listener() -> None:
        """A changed filter chain makes Envoy drain the connections of the former one."""
        nonlocal version
        version += 1
        route = {"match": {"prefix": "/"}, "route": {"cluster": "server", **({"timeout": "0s"} if is_tuned else {})}}
        manager = {
            "@type": f"{_ENVOY_TYPES}.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
            "stat_prefix": f"version{version}",
            "route_config": {"virtual_hosts": [{"name": "any", "domains": ["*"], "routes": [route]}]},
            "http_filters": [
                {
                    "name": "router",
                    "typed_config": {"@type": f"{_ENVOY_TYPES}.extensions.filters.http.router.v3.Router"},
                }
            ],
        }
        listener = {
            "@type": f"{_ENVOY_TYPES}.config.listener.v3.Listener",
            "name": "grpc",
            "address": _address(port),
            "filter_chains": [{"filters": [{"name": "http", "typed_config": manager}]}],
        }
        draft = listeners.with_suffix(".draft")
        draft.write_text(json.dumps({"resources": [listener]}))
        draft.replace(listeners)

    write_listener()
    endpoints = [{"lb_endpoints": [{"endpoint": {"address": _address(server)}}]}]
    cluster = {
        "name": "server",
        "http2_protocol_options": {},
        "load_assignment": {"cluster_name": "server", "endpoints": endpoints},
    }
    bootstrap = {
        "node": {"id": "proxy", "cluster": "proxy"},
        "dynamic_resources": {"lds_config": {"path_config_source": {"path": str(listeners)}}},
        "static_resources": {"clusters": [cluster]},
    }
    # By default a drain is spread over ten minutes, and a short run would not meet it.
    flags = ["--disable-hot-restart", "--concurrency", 1, "--drain-strategy", "immediate", "--log-level", "error"]
    rig.start(["envoy", *flags, "--config-yaml", json.dumps(bootstrap)])
    return _listening(port, write_listener)


PROXIES: dict[str, Callable[[Rig, int, bool], Proxy]] = {"nginx": nginx, "haproxy": haproxy, "envoy": envoy}


def _address(port: int) -> Json:
    return {"socket_address": {"address": "127.0.0.1", "port_value": port}}


def _listening(port: int, reload: Callable[[], None]) -> Proxy:
    wait_for("a proxy listens", lambda: socket.create_connection(("127.0.0.1", port)), 90, pause=0.2).close()
    return Proxy(port, reload)
