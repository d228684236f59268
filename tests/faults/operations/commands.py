"""Commands that must treat existing files and variables as Consul's commands do."""

import json

from faults.lab import ACL, ROOT, Failure, Server, verdict
from faults.options import Options

_ENTRY = """\
Kind = "proxy-defaults"
Name = "global"
Config {
  envoy_dogstatsd_url = "udp://$${HOST_IP}:8125"
  note = <<TEXT
  one line
  TEXT
}
"""
_AS_HCL_1 = {"envoy_dogstatsd_url": "udp://$${HOST_IP}:8125", "note": "  one line\n  "}


def heredoc_entry(options: Options) -> int:
    """`config write` reads a file as HCL 1, which differs from HCL 2 in `$${...}` and in heredocs."""
    server = Server(options.binary, admin=True).ready()
    file = server.dir / "entry.hcl"
    file.write_text(_ENTRY)
    written = server.cli("config", "write", str(file))
    read = server.cli("config", "read", "-kind", "proxy-defaults", "-name", "global")
    if written.returncode or read.returncode:
        raise Failure(f"a command failed: {written.stderr or read.stderr}")
    stored = json.loads(read.stdout)["Config"]
    return verdict(stored == _AS_HCL_1, f"stored: {json.dumps(stored)}")


def token_file_variable(options: Options) -> int:
    """A command takes its token from the file that CONSUL_HTTP_TOKEN_FILE names."""
    server = Server(options.binary, admin=True, acl=ACL).ready()
    file = server.dir / "token"
    file.write_text(ROOT + "\n")
    listed = server.cli("acl", "policy", "list", CONSUL_HTTP_TOKEN_FILE=str(file))
    return verdict(
        "global-management" in listed.stdout, f"`acl policy list` lists the policies {listed.stderr}".strip()
    )
