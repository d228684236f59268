"""The programs under test: given by an option, or built by cargo."""

import argparse
import json
import os
import subprocess
from pathlib import Path

from faults.options import UsageError


def executable(text: str) -> Path:
    """The type of an option that names a program."""
    path = Path(text).absolute()
    if not (path.is_file() and os.access(path, os.X_OK)):
        raise argparse.ArgumentTypeError(f"{path} is not an executable file")
    return path


def build(option: str, *selection: str, folder: str = "") -> Path:
    """Builds the program that cargo's arguments select. `option` is how the user can give that program instead.

    If the arguments select several programs, `folder` names the package's folder.
    """
    command = [os.environ.get("CARGO", "cargo"), "build", "--locked", *selection]
    command += ["--message-format", "json-render-diagnostics"]
    try:
        built = subprocess.run(command, cwd=Path(__file__).parent, stdout=subprocess.PIPE, check=False)
    except FileNotFoundError:
        raise UsageError(f"cargo is not installed; install Rust, or give {option} PATH") from None
    if built.returncode != 0:
        raise UsageError(f"the build failed; fix it, or give {option} PATH")
    messages = map(json.loads, built.stdout.splitlines())
    programs = (message for message in messages if message.get("executable"))
    return next(Path(it["executable"]) for it in programs if it["manifest_path"].endswith(f"{folder}/Cargo.toml"))
