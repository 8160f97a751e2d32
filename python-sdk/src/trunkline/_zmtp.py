"""The `tcp` and `ipc` transports: a ZeroMQ DEALER that speaks ZMTP 3.1 with the NULL mechanism (PROTOCOL.md §11)."""

import asyncio
import contextlib
from typing import cast

from ._errors import TrunklineError
from ._links import Address, Link, LinkEvents
from ._sockets import open_socket
from ._wire import MAX_BATCH

_MORE, _LONG, _COMMAND = 1, 2, 4
_GREETING = (b"\xff" + bytes(8) + b"\x7f\x03\x01NULL").ljust(64, b"\0")
_MECHANISM = slice(12, 32)


def _command(body: bytes) -> bytes:
    return bytes([_COMMAND, len(body)]) + body


class ZmtpLink(asyncio.Protocol):
    _transport: asyncio.Transport

    def __init__(self, events: LinkEvents) -> None:
        self._events = events
        self._buffer = bytearray()
        self._is_greeted = False
        self._is_multipart = False
        self._is_closing = False
        self._closed = asyncio.Event()
        self.handshake_done = asyncio.Event()
        self.failure: Exception | None = None

    def write(self, batch: bytes) -> None:
        self._write(bytes([_LONG]) + len(batch).to_bytes(8) + batch)

    def _write(self, data: bytes) -> None:
        if not self._is_closing and not self._transport.is_closing():
            self._transport.write(data)

    async def close(self) -> None:
        # Closing a socket with unread input resets the connection, and the peer could lose the last batches.
        self._is_closing = True
        with contextlib.suppress(OSError):
            self._transport.write_eof()
        await self._closed.wait()

    def abort(self) -> None:
        self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._write(_GREETING)

    def connection_lost(self, exc: Exception | None) -> None:
        self.failure = self.failure or exc or ConnectionError("the peer closed the connection")
        self._closed.set()
        self.handshake_done.set()
        self._events.on_down(str(self.failure))

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        try:
            if self._is_greeted or self._read_greeting():
                self._read_frames()
        except (ConnectionError, TrunklineError) as error:
            self.failure = error
            self.abort()

    def _read_greeting(self) -> bool:
        buffer = self._buffer
        if buffer[0] != 0xFF or (len(buffer) > 10 and (buffer[9] != 0x7F or buffer[10] < 3)):
            raise ConnectionError("the peer does not use the ZeroMQ protocol")
        if len(buffer) < len(_GREETING):
            return False
        if buffer[_MECHANISM] != _GREETING[_MECHANISM]:
            text = "the dispatcher requires CURVE, which the Python SDK does not support: use a wss:// address"
            raise TrunklineError._of_call("HANDSHAKE_REFUSED", text)
        del buffer[: len(_GREETING)]
        self._is_greeted = True
        self._write(_command(b"\x05READY\x0bSocket-Type\x00\x00\x00\x06DEALER"))
        return True

    def _read_frames(self) -> None:
        buffer = self._buffer
        while len(buffer) >= 2:
            flags = buffer[0]
            start = 9 if flags & _LONG else 2
            if len(buffer) < start:
                break
            size = int.from_bytes(buffer[1:start])
            if size > MAX_BATCH:
                raise ConnectionError(f"the peer sent a frame of {size} bytes")
            if len(buffer) < start + size:
                self._events.on_partial_batch()
                break
            frame = bytes(memoryview(buffer)[start : start + size])
            del buffer[: start + size]
            if flags & _COMMAND:
                self._read_command(frame)
                continue
            # A message with several frames is dropped (M-83).
            if not flags & _MORE and not self._is_multipart:
                self._events.on_batch(frame)
            self._is_multipart = bool(flags & _MORE)

    def _read_command(self, command: bytes) -> None:
        if command.startswith(b"\x05READY"):
            self.handshake_done.set()
        elif command.startswith(b"\x04PING"):
            self._write(_command(b"\x04PONG" + command[7:23]))
        elif command.startswith(b"\x05ERROR"):
            reason = command[7:].decode(errors="replace")
            raise TrunklineError._of_call("HANDSHAKE_REFUSED", f"the peer rejected the connection: {reason!r}")


async def open_zmtp(address: Address, events: LinkEvents) -> Link:
    loop = asyncio.get_running_loop()
    if address.scheme == "ipc":
        _, link = await loop.create_unix_connection(lambda: ZmtpLink(events), address.path)
    else:
        opened = await open_socket(address.host, address.port)
        _, link = await loop.create_connection(lambda: ZmtpLink(events), sock=opened)
    try:
        await link.handshake_done.wait()
    except asyncio.CancelledError:
        link.abort()
        raise
    if link.failure is not None:
        raise link.failure
    return link
