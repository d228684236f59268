"""The program of both tasks of the Nomad job. Nomad runs this file as a script, with the address and port to listen on.

`/upstream` responds with what the upstream `api` responds, and any other path with the name of the group.
"""

import contextlib
import os
import sys
from http.client import HTTPConnection, HTTPException
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        status, body = from_upstream() if self.path == "/upstream" else (200, os.environ["NOMAD_GROUP_NAME"].encode())
        self.wfile.write(b"HTTP/1.0 %d -\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))


def from_upstream() -> tuple[int, bytes]:
    try:
        with contextlib.closing(HTTPConnection(os.environ["NOMAD_UPSTREAM_ADDR_api"], timeout=5)) as conn:  # noqa: SIM112
            conn.request("GET", "/")
            response = conn.getresponse()
            return response.status, response.read()
    except (OSError, HTTPException) as error:
        return 502, repr(error).encode()


if __name__ == "__main__":
    ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler).serve_forever()
