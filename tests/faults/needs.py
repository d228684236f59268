"""What a scenario can need of the machine, and how to provide it."""

import os
import shutil
import subprocess
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

from faults.options import UsageError


@dataclass(frozen=True)
class Need:
    name: str
    is_met: Callable[[], bool]
    remedy: str


def require(scenario: str, needs: Iterable[Need]) -> None:
    """Raises `UsageError` with the remedy for each need that is not met."""
    if missing := [f"\n  {need.name}: {need.remedy}" for need in needs if not need.is_met()]:
        raise UsageError(f"{scenario} needs what this machine lacks:{''.join(missing)}")


def _program(name: str, package: str) -> Need:
    return Need(name, lambda: shutil.which(name) is not None, f"install it (Debian: apt-get install {package})")


def _succeeds(*command: str) -> bool:
    try:
        return subprocess.run(command, capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


GO = Need("Go", lambda: _succeeds("go", "version"), "install Go 1.27 or later")
IP = _program("ip", "iproute2")
NFT = _program("nft", "nftables")
STRACE = _program("strace", "strace")
MKFS = _program("mkfs.ext4", "e2fsprogs")
FSFREEZE = _program("fsfreeze", "util-linux")
NGINX = _program("nginx", "nginx-light")
HAPROXY = _program("haproxy", "haproxy")
JDK = Need("javac", lambda: _succeeds("javac", "--release", "25", "--version"), "install Java 25 or later")
MAVEN = Need("mvn", lambda: shutil.which("mvn") is not None, "install Maven 3.10 or later")
VAULT = Need("vault", lambda: shutil.which("vault") is not None, "install it (micromamba install -c conda-forge vault)")
NOMAD = Need("nomad", lambda: shutil.which("nomad") is not None, "install it (micromamba install -c conda-forge nomad)")
ENVOY = Need("envoy", lambda: shutil.which("envoy") is not None, "put Envoy on the PATH; see CONTRIBUTING.md")
ROOT = Need(
    "root",
    lambda: os.geteuid() == 0 and _succeeds("unshare", "--net", "--mount", "true"),
    "run it as root, with --binary; a container needs CAP_SYS_ADMIN and CAP_NET_ADMIN for the namespaces",
)
LOOP = Need(
    "loop devices",
    lambda: Path("/dev/loop-control").exists(),
    "load the kernel module (modprobe loop), or give the container /dev/loop-control and /dev/loop*",
)
TUN = Need(
    "TUN devices",
    lambda: Path("/dev/net/tun").exists(),
    "load the kernel module (modprobe tun), or give the container /dev/net/tun",
)
TMPFS = Need(
    "a mount namespace",
    lambda: any(
        _succeeds("unshare", *user, "--mount", "mount", "-t", "tmpfs", "none", "/")
        for user in ([], ["--map-root-user"])
    ),
    "allow `unshare --map-root-user --mount`, in which a small tmpfs is mounted, or run it as root",
)
