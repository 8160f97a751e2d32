"""Addresses, and the interface of the transports that carry batches."""

import importlib.util
from dataclasses import dataclass
from typing import Protocol
from urllib.parse import urlsplit

from ._errors import TrunklineError

# Time for the last batches to leave when a link closes, in seconds.
LINGER = 1.0


class LinkEvents(Protocol):
    def on_batch(self, batch: bytes) -> None: ...
    def on_partial_batch(self) -> None: ...
    def on_down(self, reason: str) -> None: ...


class Link(Protocol):
    def write(self, batch: bytes) -> None: ...

    async def close(self) -> None:
        """Sends what was written, and waits for the peer to close the connection."""

    def abort(self) -> None: ...


@dataclass(frozen=True)
class Address:
    text: str
    scheme: str
    host: str = ""
    port: int = 0
    path: str = ""


def parse_address(text: object) -> Address:
    def invalid(problem: str) -> TrunklineError:
        if not str(text).startswith("ipc://") and any(mark in repr(text) for mark in "@?#"):
            # The address may contain a secret, which the details of the problem could quote.
            return TrunklineError._of_call("ADDRESS_INVALID", f"the address {problem.partition(': ')[0]}")
        return TrunklineError._of_call("ADDRESS_INVALID", f"the address {text!r} {problem}")

    if not isinstance(text, str):
        raise invalid("is not a string")
    scheme, _, rest = text.strip().partition("://")
    scheme = scheme.lower()
    if scheme not in ("tcp", "ipc", "ws", "wss") or not rest:
        raise invalid("must have the form tcp://HOST:PORT, ipc://PATH, ws://HOST:PORT/PATH or wss://HOST:PORT/PATH")
    if scheme == "ipc":
        if len(rest.encode(errors="replace")) > 107 or "\0" in rest or rest.startswith("@"):
            raise invalid("must have a file path of at most 107 bytes")
        return Address(f"ipc://{rest}", scheme, path=rest)
    try:
        url = urlsplit(f"{scheme}://{rest}")
        host, port = url.hostname or "", url.port
        host.encode("idna")
    except ValueError as error:
        raise invalid(f"is malformed: {error}") from None
    if url.query or url.fragment or url.username is not None:
        # The error leaves out the address, because these parts could contain a secret.
        raise TrunklineError._of_call(
            "ADDRESS_INVALID", "an address cannot have a query or a user name: use the token option"
        )
    if host in ("", "*") or port == 0 or (scheme == "tcp" and (port is None or url.netloc != rest)):
        raise invalid("must name a host and a port")
    if scheme != "tcp" and not all(map(importlib.util.find_spec, ("websockets", "websockets.asyncio"))):
        raise invalid("requires websockets 13 or later: install trunkline[ws]")
    if scheme != "tcp" and not url.path:
        url = url._replace(path="/trunkline")
    return Address(url.geturl(), scheme, host, port or 0)
