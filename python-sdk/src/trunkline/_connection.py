"""Keeps a session with one of several addresses, and reconnects until it is closed (PROTOCOL.md §5.2)."""

import asyncio
import contextlib
import os
import random
import time
from collections.abc import Callable, Sequence
from ssl import PROTOCOL_TLS_SERVER, SSLContext
from typing import Literal, Protocol, TypeAlias, TypedDict

from . import _payloads as payloads
from ._errors import (
    TrunklineError,
    check_function,
    check_integer,
    check_keywords,
    check_seconds,
    check_text,
    check_timeout,
    log,
    read_flag,
    timed_out,
)
from ._links import LINGER, Address, Link, parse_address
from ._secret import Secret
from ._session import Session, decode, session_lost
from ._tokens import TokenFunction, TokenRenewal, TokenSource, fetch_token
from ._user_check import UserCheck
from ._version import VERSION
from ._wire import CUT_OFF, MAX_BATCH, NO_SERVICE, Frame, Route, Run, Type
from ._zmtp import open_zmtp

FEATURES = (
    "notice known verbs recall handback position keys source flow ids timestamp renew sync again answers tables calls"
    " load detach move leave echo stop commands permanent push declared skip overdue late identity authorize"
    " queries"
)

# Times in seconds.
WARN_AFTER = 1
STABLE_AFTER = 1
# During a key rotation, the identity provider may sign with a key that the dispatcher does not have yet.
REJECTION_PATIENCE = 30
# The most that the time between two rejections counts. A longer interval means that the client was offline.
MAX_REJECTION_INTERVAL = 5

# How long another node has to answer when the current one is cut off.
SCOUT_TIMEOUT = 10

# The longest attempt at one of several addresses, as a multiple of `attempt_timeout`.
MAX_ATTEMPT_FACTOR = 5

ConnectionState: TypeAlias = Literal["connected", "disconnected", "closed"]


class ConnectOptions(TypedDict, total=False):
    token: str | TokenFunction | None
    """A token, or a function that returns one for each new session and before the token expires."""
    name: str
    """The name that operators see. Default: `python-<pid>`."""
    timeout: float | None
    """Seconds to wait for the first session. Default: no limit."""
    shuffle: bool
    """Tries the addresses in random order, which spreads clients over a cluster."""
    attempt_timeout: float
    """Seconds to try one address. Default: 2, or 10 if there is only one address. It grows for a silent one."""
    ssl: SSLContext | None
    """TLS settings, which require that every address is `wss://`. Default: the system's certificate authorities."""
    heartbeat: float
    """Seconds between heartbeats. Default: 2."""
    receive_window: int
    """Bytes that the dispatcher may have in flight. Default: 4 MiB."""
    max_message: int
    """Size of the largest message that the client accepts, in bytes. Default: 64 MiB."""
    cleanup_timeout: float | None
    """Seconds for which a request's new handler waits for the old one to stop, or `None` for no limit. Default: 4."""
    strict_models: Literal[True]
    """States the rule that handlers refuse undeclared params and send only declared fields. `False` is refused."""
    on_state: Callable[[ConnectionState, TrunklineError | None], object] | None
    """Is called with each new state, and with the error that caused it, if any."""
    on_waiting: Callable[[int, str], object] | None
    """Is called with a service code and the reason why its request waits. The code is 0 for a missing dispatcher."""


class Roles(Protocol):
    """The parts of the client that use the connection's sessions."""

    def on_open(self, session: Session) -> None: ...
    def on_message(self, item: Frame | Run) -> None: ...
    def on_credit(self) -> None: ...
    def on_lost(self, reason: TrunklineError) -> None: ...
    def on_failed(self, reason: TrunklineError) -> None: ...
    def on_user_changed(self, reason: TrunklineError) -> None: ...
    def on_waiting(self, code: int, reason: str) -> None: ...


class NoRoles:
    """The roles of a session that only asks for the features of a node."""

    def on_open(self, session: Session) -> None: ...
    def on_message(self, item: Frame | Run) -> None: ...
    def on_credit(self) -> None: ...
    def on_lost(self, reason: TrunklineError) -> None: ...
    def on_failed(self, reason: TrunklineError) -> None: ...
    def on_user_changed(self, reason: TrunklineError) -> None: ...
    def on_waiting(self, code: int, reason: str) -> None: ...


class Attempt:
    """One link and the session on it."""

    def __init__(self, roles: Roles, hello: payloads.Hello, token: TokenSource, address: str = "") -> None:
        self.session = Session(self, hello, address)
        self.link: Link | None = None
        self.opened_at: float | None = None
        self.answered = asyncio.Event()
        self.ended = asyncio.Event()
        self.on_cut_off: Callable[[Attempt], None] = lambda _: None
        self.user = UserCheck()
        self.scouts: dict[int, asyncio.Task[None]] = {}
        """The tasks that look for another dispatcher to move to, by address index."""
        self.is_peer_stopping = False
        self.next_index: int | None = None
        """The index of the address at which one has been found."""
        self._roles = roles
        self._token = token
        self._loop = asyncio.get_running_loop()
        self._ticker: asyncio.TimerHandle | None = None
        self._renewal: TokenRenewal | None = None

    def on_batch(self, batch: bytes) -> None:
        self.session.receive(batch)

    def on_partial_batch(self) -> None:
        self.session.heard()

    def on_down(self, reason: str) -> None:
        self.session.end(session_lost(reason))

    def write(self, batch: bytes) -> None:
        if self.link is not None:
            self.link.write(batch)

    def schedule_flush(self) -> None:
        self._loop.call_soon(self.session.flush)

    def _keeps_user(self, user: str, token: Secret[str] | None) -> bool:
        if error := self.user.check(user, token):
            self.session.close(error)
        return error is None

    def on_open(self) -> None:
        if not self._keeps_user(self.session.peer.user, self.session.token):
            return
        self.opened_at = time.monotonic()
        if callable(self._token.reveal()):
            self._renewal = TokenRenewal(self.session, self._token)
        self._ticker = self._loop.call_later(self.session.tick_interval, self._tick)
        self.answered.set()
        self._roles.on_open(self.session)

    def _tick(self) -> None:
        self._ticker = self._loop.call_later(self.session.tick_interval, self._tick)
        self.session.tick()

    def on_message(self, item: Frame | Run) -> None:
        if isinstance(item, Frame) and item.type == Type.AGAIN and item.route.code == NO_SERVICE:
            self.is_peer_stopping = item.route.sequence != CUT_OFF
            self.on_cut_off(self)
        elif isinstance(item, Run) or item.type != Type.EXPIRY:
            self._roles.on_message(item)
        elif expiry := decode(payloads.Expiry, item):
            if expiry.user and not expiry.code:
                self._keeps_user(expiry.user, None)
            elif self._renewal is not None and self._keeps_user(expiry.user, self._renewal.sent):
                self._renewal.on_expiry(expiry)

    def on_credit(self) -> None:
        self._roles.on_credit()

    def on_end(self, reason: TrunklineError) -> None:
        self.answered.set()
        self.ended.set()
        for scout in self.scouts.values():
            scout.cancel()
        if self._renewal is not None:
            self._renewal.stop()
        if self._ticker is not None:
            self._ticker.cancel()
            self._roles.on_lost(reason)
        if self.user.has_changed:
            # The link may take a while to close, during which the application must not read the previous user's data.
            self._roles.on_user_changed(reason)

    async def greet(self) -> None:
        """Repeats HELLO until the dispatcher answers (M-19)."""
        delay = 0.25
        while not self.answered.is_set():
            self.session.send_hello()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(delay * random.uniform(0.75, 1.25)):
                    await self.answered.wait()
            delay = min(5, delay * 2)

    async def release(self) -> None:
        """Ends the session and closes the link. The last batches get time to leave, unless the peer is lost."""
        self.session.close(TrunklineError._of_call("CLOSED", "the client was closed"))
        if self.link is None:
            return
        try:
            if self.opened_at is not None and self.session.ended_by and self.session.ended_by.code != "SESSION_LOST":
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(LINGER):
                        await self.link.close()
        finally:
            self.link.abort()


class Connection:
    def __init__(self, roles: Roles, address: str | Sequence[str], options: ConnectOptions) -> None:
        check_keywords("connect", options, ConnectOptions)
        texts = address if isinstance(address, Sequence) and not isinstance(address, str | bytes) else [address]
        self._addresses = [parse_address(text) for text in texts]
        if not self._addresses:
            raise TrunklineError._of_call("ADDRESS_INVALID", "the list of addresses is empty")
        if read_flag("shuffle", options.get("shuffle")):
            random.shuffle(self._addresses)
        token = options.get("token")
        if callable(token):
            check_function("the token function", token)
        self._token = Secret(token if callable(token) else check_text("token", "" if token is None else token))
        self._name = check_text("name", options.get("name", f"python-{os.getpid()}"))
        self._timeout = check_timeout(options.get("timeout"))
        attempt_timeout = options.get("attempt_timeout", 10 if len(self._addresses) == 1 else 2)
        self._attempt_timeout = check_seconds("attempt_timeout", attempt_timeout, 0.001)
        self._ssl = _check_ssl(options.get("ssl"), self._addresses)
        self._heartbeat = check_seconds("heartbeat", options.get("heartbeat", 2), 0.01)
        self._window = check_integer("receive_window", options.get("receive_window", 4 << 20), 1024, 2**31 - 1)
        self._max_message = check_integer("max_message", options.get("max_message", MAX_BATCH), 1024, MAX_BATCH)
        self._roles = roles
        # Each client has its own instance ID, so that a forked process never shares publish numbers with its parent.
        self._instance = os.urandom(16)
        self._previous = b""
        self._user = UserCheck()
        self._problems: dict[str, str] = {}
        self._refused: set[str] = set()
        self._attempt_factors: dict[str, int] = {}
        self._rejected_at: float | None = None
        self._rejected_for = 0.0
        self._settled = asyncio.Event()
        self._failure: TrunklineError | None = None
        self._warning: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None
        self._current: tuple[Address, Session] | None = None

    @property
    def address(self) -> str | None:
        current = self._current
        return current[0].text if current is not None and current[1].is_open else None

    @property
    def problem(self) -> str:
        """Describes why there is no session."""
        places = (f"{each.text} ({self._problems.get(each.text, 'no reply')})" for each in self._addresses)
        return f"no dispatcher at {', '.join(places)}"

    async def open(self) -> None:
        """Waits for the first session."""
        self._task = asyncio.create_task(self._run(), name="trunkline-connection")
        try:
            async with asyncio.timeout(self._timeout):
                await self._settled.wait()
        except TimeoutError:
            raise timed_out(f"{self.problem} within {self._timeout} s") from None
        if self._failure is not None:
            raise self._failure

    async def close(self) -> None:
        if self._task is not None:
            if not self._task.cancelling():
                self._task.cancel()
            await asyncio.wait([self._task])

    async def _run(self) -> None:
        try:
            await self._reconnect_forever()
        except TrunklineError as error:
            self._failure = error
        except Exception as error:
            log.exception("the connection failed")
            self._failure = TrunklineError._of_call("CLOSED", f"the connection failed: {error!r}")
        finally:
            self._stop_warning()
        self._roles.on_failed(self._failure or TrunklineError._of_call("CLOSED"))
        if self._settled.is_set():
            log.error("the client has stopped reconnecting: %s", self._failure)
        self._settled.set()

    async def _reconnect_forever(self) -> None:
        index = failures = 0
        count = len(self._addresses)
        self._start_warning()
        while True:
            address = self._addresses[index % count]
            attempt = Attempt(self._roles, self._hello(), self._token, address.text)
            attempt.on_cut_off = self._send_scouts
            attempt.user = self._user
            self._current = (address, attempt.session)
            try:
                reason = await self._use(attempt, address)
            finally:
                await attempt.release()
            self._check_final(reason, address, attempt)
            self._problems[address.text] = reason.message or reason.code
            if attempt.opened_at is None:
                index += 1
            else:
                log.info("disconnected from %s: %s", address.text, reason)
                self._start_warning()
                # Another node of a cluster is as good as the lost one. Otherwise the same address is tried first.
                index = index + attempt.session.supports("node") if attempt.next_index is None else attempt.next_index
                if time.monotonic() - attempt.opened_at >= STABLE_AFTER:
                    failures = 0
            failures += 1
            # The backoff grows with each round through the addresses (M-22).
            if attempt.opened_at is not None or failures % count == 0:
                await asyncio.sleep(random.random() * 0.1 * 2 ** min(5, (failures - 1) // count))

    def _send_scouts(self, current: Attempt) -> None:
        # The current address counts too, because it may be a load balancer.
        for index in range(len(self._addresses)):
            if index not in current.scouts or current.scouts[index].done():
                current.scouts[index] = asyncio.create_task(self._scout(current, index), name="trunkline-scout")

    async def _scout(self, current: Attempt, index: int) -> None:
        """Leaves a dispatcher that is cut off or stopping if the one at an address is not (PROTOCOL.md §23.3)."""
        hello = self._hello()
        hello.previous = b""
        scout = Attempt(NoRoles(), hello, Secret(""), self._addresses[index].text)
        try:
            async with asyncio.timeout(SCOUT_TIMEOUT):
                scout.link = await self._dial(self._addresses[index], scout)
                scout.session.token = await fetch_token(self._token)
                await scout.greet()
        except (TrunklineError, OSError):
            return
        finally:
            await scout.release()
        if scout.opened_at is None or current.next_index is not None:
            return
        if current.is_peer_stopping and (scout.session.supports("leave") or scout.session.supports("move")):
            # A stopping dispatcher ends the session itself, once no work is in progress.
            current.next_index = index
            current.session.send(Type.AGAIN, None, Route(NO_SERVICE))
        elif scout.session.supports("move"):
            current.next_index = index
            current.session.close(session_lost("the node is cut off from its cluster"))

    def _hello(self) -> payloads.Hello:
        return payloads.Hello(
            nonce=os.urandom(8),
            instance=self._instance,
            name=self._name,
            heartbeat_ms=round(self._heartbeat * 1000),
            max_message=self._max_message,
            credit=self._window,
            features=FEATURES.split(),
            previous=self._previous,
            version=VERSION,
        )

    async def _use(self, attempt: Attempt, address: Address) -> TrunklineError:
        """Opens a session and waits until it ends. Returns the reason for the end or for the failure to connect."""
        session = attempt.session
        factor = self._attempt_factors.pop(address.text, 1)
        try:
            async with asyncio.timeout(self._attempt_timeout * factor):
                attempt.link = await self._dial(address, attempt)
            session.token = await fetch_token(self._token)
            async with asyncio.timeout(self._attempt_timeout * factor):
                await attempt.greet()
        except TrunklineError as error:
            return error
        except OSError as error:
            if attempt.opened_at is None:
                # A silent address may be behind a slow link, so it gets more time in the next round.
                if isinstance(error, TimeoutError) and len(self._addresses) > 1:
                    self._attempt_factors[address.text] = min(MAX_ATTEMPT_FACTOR, 2 * factor)
                return session_lost(_describe(error))
        if attempt.opened_at is not None:
            log.info("connected to %s", address.text)
            self._previous = session.hello.nonce
            self._problems.clear()
            self._attempt_factors.clear()
            self._rejected_at = None
            self._rejected_for = 0.0
            self._stop_warning()
            self._settled.set()
        await attempt.ended.wait()
        return session.ended_by or session_lost("no reply")

    async def _dial(self, address: Address, attempt: Attempt) -> Link:
        if address.scheme in ("tcp", "ipc"):
            return await open_zmtp(address, attempt)
        from ._websocket import open_websocket

        return await open_websocket(address, attempt, self._ssl)

    def _check_final(self, reason: TrunklineError, address: Address, attempt: Attempt) -> None:
        """Raises `reason` if the client must not reconnect after it (M-32)."""
        if self._user.has_changed:
            raise reason
        if reason.retryable:
            return
        if reason.code == "HANDSHAKE_REFUSED" or attempt.session.was_refused:
            if attempt.session.was_refused and self._previous and self._problems.get(address.text) != reason.message:
                log.error("%s", reason)
            self._refused.add(address.text)
            if self._previous or any(each.text not in self._refused for each in self._addresses):
                return
        was_open = attempt.opened_at is not None
        if reason.code == "UNAUTHENTICATED" and not was_open and self._previous and callable(self._token.reveal()):
            now = time.monotonic()
            self._rejected_for += min(MAX_REJECTION_INTERVAL, now - (self._rejected_at or now))
            self._rejected_at = now
            if self._rejected_for < REJECTION_PATIENCE:
                return
        raise reason

    def _start_warning(self) -> None:
        self._warning = asyncio.get_running_loop().call_later(WARN_AFTER, self._warn)

    def _warn(self) -> None:
        log.warning("%s; still trying", self.problem)
        self._roles.on_waiting(0, self.problem)

    def _stop_warning(self) -> None:
        if self._warning is not None:
            self._warning.cancel()


def _check_ssl(context: object, addresses: list[Address]) -> SSLContext | None:
    if context is None:
        return None
    if not isinstance(context, SSLContext) or context.protocol == PROTOCOL_TLS_SERVER:
        raise TrunklineError._of_call("OPTION_INVALID", "ssl must be an ssl.SSLContext for a client")
    for each in addresses:
        if each.scheme != "wss":
            raise TrunklineError._of_call("OPTION_INVALID", f"ssl cannot encrypt {each.text}: use a wss:// address")
    return context


def _describe(error: OSError) -> str:
    # asyncio replaces the system's text for a refused connection with "Connect call failed".
    return "connection refused" if isinstance(error, ConnectionRefusedError) else str(error) or "no reply"
