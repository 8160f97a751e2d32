"""Token functions, and the renewal of a token within a session (PROTOCOL.md §25)."""

import asyncio
import contextlib
import time
from collections.abc import Awaitable, Callable
from typing import TypeAlias

from . import _payloads as payloads
from ._errors import TrunklineError, check_text, is_async, log
from ._failures import describe, is_own_failure
from ._secret import Secret
from ._session import Session
from ._threads import Worker, call_anywhere
from ._wire import Type

TokenFunction: TypeAlias = Callable[[], str | Awaitable[str]]
# The repr of a function can show credentials too, as that of a `functools.partial` does.
TokenSource: TypeAlias = Secret[str | TokenFunction]

# Times in seconds.
# @limit Call of the token function | {seconds} | It is called again.
TOKEN_TIMEOUT = 30
MIN_RENEWAL_DELAY = 0.2


async def fetch_token(source: TokenSource) -> Secret[str]:
    function = source.reveal()
    if not callable(function):
        return Secret(function)
    try:
        with contextlib.closing(Worker()) as worker:
            async with asyncio.timeout(TOKEN_TIMEOUT):
                result = await call_anywhere(function, None if is_async(function) else worker)
                return Secret(check_text("the token", result))
    except BaseException as error:
        if not is_own_failure(error):
            raise
        text = f"cannot obtain a token: {type(error).__name__}: {describe(error)}"
        raise TrunklineError._of_call("UNAUTHENTICATED", text, retryable=True) from error


class TokenRenewal:
    """Tries to replace a session's token whenever half of the remaining time has passed."""

    def __init__(self, session: Session, source: TokenSource) -> None:
        self._session = session
        self._source = source
        self._token = session.token
        self.sent: Secret[str] | None = None
        """The token of the latest RENEW."""
        self._answer: asyncio.Future[payloads.Expiry] | None = None
        self._task: asyncio.Task[None] | None = None

    def on_expiry(self, expiry: payloads.Expiry) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_result(expiry)
        elif not expiry.code:
            self.stop()
            self._task = asyncio.create_task(self._run(expiry.remaining_ms))

    def stop(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _run(self, remaining_ms: int) -> None:
        while remaining_ms > 0:
            remaining_ms = await self._renew_before(time.monotonic() + remaining_ms / 1000)

    async def _renew_before(self, deadline: float) -> int:
        """Returns the lifetime of the new token in milliseconds, or 0 if the token does not expire."""
        has_warned = False
        while True:
            await asyncio.sleep(max(MIN_RENEWAL_DELAY, (deadline - time.monotonic()) / 2))
            try:
                token = await fetch_token(self._source)
                if token.reveal() != self._token.reveal():
                    return await self._renew(token)
            except TrunklineError as error:
                if not has_warned:
                    log.warning("renewing the token failed; still trying: %s", error)
                has_warned = True

    async def _renew(self, token: Secret[str]) -> int:
        self._answer = asyncio.get_running_loop().create_future()
        self.sent = token
        self._session.send(Type.RENEW, payloads.Renew(token.reveal()))
        expiry = await self._answer
        if expiry.code:
            raise TrunklineError._of_call(expiry.code, expiry.message)
        self._token = token
        return expiry.remaining_ms
