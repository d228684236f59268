"""With default deny and an empty catalog, a caller without a token lists nodes with a filter of regular expressions.

The call must be served or refused within 0.5 s of CPU time and 100 MB.
"""

import argparse

from faults.lab import ACL, Refused, Server, verdict
from faults.options import Options, positive


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--expressions", type=positive, default=300, help="how many the filter has (default: 300)")


def main(options: Options) -> int:
    server = Server(options.binary, acl=ACL).ready()
    server.settle()
    text = " or ".join([r"Node matches `\pL{40}`"] * options.expressions)
    cpu, peak = server.cpu(), server.mb("VmHWM")
    try:
        server.call("Catalog.ListNodes", {"Filter": text}, token="", timeout=300)
        outcome = "served"
    except Refused as error:
        outcome = f"refused: {str(error)[-160:]}"
    cpu, peak = server.cpu() - cpu, server.mb("VmHWM") - peak
    return verdict(
        cpu < 0.5 and peak < 100, f"a filter of {len(text)} bytes took {cpu:.2f} s of CPU and {peak} MB; {outcome}"
    )
