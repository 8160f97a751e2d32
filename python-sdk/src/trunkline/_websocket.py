"""The `ws` and `wss` transports (PROTOCOL.md §19). This module needs the package websockets."""

import asyncio
import contextlib
import ssl
from typing import Any

from websockets.asyncio.client import ClientConnection, connect
from websockets.exceptions import ConnectionClosed, WebSocketException
from websockets.typing import Subprotocol

from ._errors import TrunklineError
from ._links import Address, Link, LinkEvents
from ._sockets import open_socket
from ._wire import MAX_BATCH

_SUBPROTOCOL = Subprotocol("trunkline.1")


class WebSocketLink:
    def __init__(self, socket: ClientConnection, events: LinkEvents) -> None:
        self._socket = socket
        self._events = events
        # Credit limits the size of this queue. `None` closes the connection.
        self._outgoing: asyncio.Queue[bytes | None] = asyncio.Queue()
        self._reader = asyncio.create_task(self._read())
        self._writer = asyncio.create_task(self._write())

    def write(self, batch: bytes) -> None:
        self._outgoing.put_nowait(batch)

    async def close(self) -> None:
        self._outgoing.put_nowait(None)
        await self._writer

    def abort(self) -> None:
        self._reader.cancel()
        self._writer.cancel()
        self._socket.transport.abort()

    async def _write(self) -> None:
        with contextlib.suppress(ConnectionClosed):
            while (batch := await self._outgoing.get()) is not None:
                await self._socket.send(batch)
            await self._socket.close()

    async def _read(self) -> None:
        reason = "the peer sent a text message"
        try:
            while isinstance(batch := await self._socket.recv(), bytes):
                self._events.on_batch(batch)
            await self._socket.close(1003)
        except ConnectionClosed as error:
            reason = f"the WebSocket was closed: {error}"
        finally:
            self._events.on_down(reason)


async def _connect(address: Address, context: ssl.SSLContext | None) -> ClientConnection:
    options: dict[str, Any] = {
        "subprotocols": [_SUBPROTOCOL],
        "compression": None,
        "max_size": MAX_BATCH,
        "open_timeout": None,
        "ping_interval": None,
        **({} if context is None else {"ssl": context}),
    }
    try:
        return await connect(address.text, **options)
    except RuntimeError:
        # The loop's executor has stopped. A socket is only the second choice, because it rules out proxies.
        port = address.port or (443 if address.scheme == "wss" else 80)
        return await connect(address.text, sock=await open_socket(address.host, port), **options)


async def open_websocket(address: Address, events: LinkEvents, context: ssl.SSLContext | None) -> Link:
    try:
        socket = await _connect(address, context)
    except ssl.SSLCertVerificationError as error:
        raise TrunklineError._of_call(
            "HANDSHAKE_REFUSED", f"the certificate is not trusted: {error.verify_message}"
        ) from error
    except (WebSocketException, EOFError) as error:
        raise ConnectionError(str(error)) from error
    if socket.subprotocol != _SUBPROTOCOL:
        socket.transport.abort()
        raise ConnectionError(f"the server did not confirm the subprotocol {_SUBPROTOCOL}")
    return WebSocketLink(socket, events)
