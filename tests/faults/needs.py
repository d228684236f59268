"""What a scenario can need of the machine, and how to provide it."""

import os
import shutil
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True)
class Need:
    name: str
    is_met: Callable[[], bool]
    remedy: str


def _program(name: str, package: str) -> Need:
    return Need(name, lambda: shutil.which(name) is not None, f"install it (Debian: apt-get install {package})")


def _succeeds(*command: str) -> bool:
    try:
        return subprocess.run(command, capture_output=True, check=False).returncode == 0
    except FileNotFoundError:
        return False


GO = Need("Go", lambda: _succeeds("go", "version"), "install Go 1.24 or later")
IP = _program("ip", "iproute2")
NFT = _program("nft", "nftables")
STRACE = _program("strace", "strace")
MKFS = _program("mkfs.ext4", "e2fsprogs")
ROOT = Need(
    "root",
    lambda: os.geteuid() == 0 and _succeeds("unshare", "--net", "--pid", "--fork", "--mount-proc", "true"),
    "run it as root, with --binary; a container needs CAP_SYS_ADMIN and CAP_NET_ADMIN for the namespaces",
)
LOOP = Need(
    "loop devices",
    lambda: Path("/dev/loop-control").exists(),
    "load the kernel module (modprobe loop), or give the container /dev/loop-control and /dev/loop*",
)
TMPFS = Need(
    "user namespaces",
    lambda: _succeeds("unshare", "--map-root-user", "--mount", "mount", "-t", "tmpfs", "none", "/"),
    "allow `unshare --map-root-user --mount`, in which a small tmpfs is mounted, or run it as root",
)
