"""A costly request of one method, and the response which shows that it reached the handler."""

import enum
import re
from dataclasses import dataclass

from faults.costly.payloads import Template

DENIED = re.compile(r"Permission denied|ACL not found|An ACL token must be provided")
LIMITED = re.compile(r"_MAX\b|too (large|long|many|costly|complex)|(larger|longer|more) than|exceed|limited to")
"""Errors of the server's limits. A request that gets one is repeated at half the size."""


class Route(enum.Enum):
    """How a request reaches the server."""

    RPC = enum.auto()
    INSECURE_RPC = enum.auto()
    INTERNAL_GRPC = enum.auto()
    EXTERNAL_GRPC = enum.auto()
    RAFT_FORWARDING = enum.auto()


@dataclass(frozen=True)
class Response:
    error: str
    """The beginning of the error. Empty after a success."""
    head: bytes = b""
    """The beginning of the encoded reply."""
    size: int = 0

    def __str__(self) -> str:
        return ascii(self.error[:160]) if self.error else f"a reply of {self.size} bytes, {self.head[:100]!r}"


@dataclass(frozen=True)
class Case:
    method: str
    request: str
    """What makes the request costly, in a few words."""
    arguments: Template
    error: str = ""
    """A pattern of the handler's error for a caller with all permissions. Empty: the call succeeds."""
    reply: str = ""
    """Text near the beginning of the reply to that caller, which shows that the request found its data."""
    route: Route = Route.RPC
    until: bytes | None = None
    """For a stream without an end: the client cancels it when the data so far ends with these bytes."""

    def is_expected(self, response: Response, anonymous: bool) -> bool:
        """Whether the handler gave this response. An anonymous caller may be denied, or get filtered results."""
        if response.error:
            is_denied = anonymous and DENIED.search(response.error)
            return bool(is_denied or (self.error and re.search(self.error, response.error)))
        return anonymous or (not self.error and self.reply.encode() in response.head)

    def is_limited(self, response: Response) -> bool:
        """Whether a limit refused the request before it did the work of this case."""
        return not self.is_expected(response, anonymous=False) and bool(LIMITED.search(response.error))
