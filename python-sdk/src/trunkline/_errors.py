"""The exceptions of the SDK, and checks for arguments."""

import functools
import inspect
import json
import logging
from collections.abc import Callable, Mapping
from typing import Any, Self, TypeAlias

log = logging.getLogger("trunkline")

Listener: TypeAlias = Callable[..., object]

MAX_U32 = 2**32 - 1
MAX_SEQUENCE = 2**53 - 1
MAX_ISSUES = 2048
MAX_SECONDS = (2**31 - 1) // 1000


class TrunklineError(Exception):
    """An error with a machine-readable `code`, such as `QUEUE_FULL`.

    `retryable` tells whether the same call may succeed later. `position` is the 1-based offset of the error in a
    filter, and `exit` is the exit code of a provider's command.
    """

    # True if a call of the SDK has failed with this error. If it escapes a handler, subscribers do not get it.
    _is_failed_call = False
    # The invalid fields of a PARAMS_INVALID, as the protocol carries them (PROTOCOL.md §43.6).
    _issues = ""

    def __init__(
        self,
        code: str,
        message: str = "",
        *,
        retryable: bool = False,
        position: int | None = None,
        exit: int | None = None,
    ) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message
        self.retryable = retryable
        self.position = position
        self.exit = exit

    @classmethod
    def _of_call(cls, code: str, message: str = "", **more: Any) -> Self:
        error = cls(code, message, **more)
        error._is_failed_call = True
        return error

    def __str__(self) -> str:
        return f"{self.code}: {self.message}" if self.message else self.code


class TrunklineTimeoutError(TrunklineError, TimeoutError):
    """The `timeout` of a call has expired. The code is `TIMEOUT`."""


class PublishManyError(TrunklineError):
    """Some messages of `publish_many` were not confirmed. The code is that of the first failure."""

    results: list[int | TrunklineError]
    """The sequence number or the error of each message."""


class PermanentError(Exception):
    """Raise this error from a queue handler if no retry can succeed.

    The message becomes a dead letter at once, with the error's text as its reason. In a loop, call
    `message.nack(permanent=True)` instead. An exception group counts if it contains nothing but such errors.
    """

    # Identifies the class across copies of the package, such as one that a library has vendored.
    _trunkline_permanent = True


def incomplete_answer(reason: str) -> TrunklineError:
    """Returns the error for an answer that lacks responses (PROTOCOL.md §28.1). `reason` is the reason of the gap."""
    if reason == "overflow":
        cause = "responses were dropped because the subscriber fell behind, or exceed its maximum message size"
        return TrunklineError._of_call("SLOW_CONSUMER", f"the answer is incomplete: {cause}", retryable=True)
    cause = "responses were lost, or the provider started over"
    return TrunklineError._of_call("SESSION_LOST", f"the answer is incomplete: {cause}", retryable=True)


def invalid_param(message: str, path: tuple[object, ...], problem: str) -> TrunklineError:
    """Returns a PARAMS_INVALID that names its field, so that a form can show the problem there."""
    error = TrunklineError("PARAMS_INVALID", message)
    steps = [step if isinstance(step, int) else str(step) for step in path]
    issues = json.dumps([{"path": steps, "message": problem}])
    error._issues = issues if len(issues) <= MAX_ISSUES else ""
    return error


def timed_out(message: str) -> TrunklineTimeoutError:
    return TrunklineTimeoutError._of_call("TIMEOUT", message, retryable=True)


def check_integer(name: str, value: object, low: int, high: int) -> int:
    if isinstance(value, int) and not isinstance(value, bool) and low <= value <= high:
        return int(value)
    raise TrunklineError._of_call("OPTION_INVALID", f"{name} must be an integer from {low} to {high}, not {value!r}")


def check_seconds(name: str, value: object, low: float = 0, high: float = MAX_SECONDS) -> float:
    if isinstance(value, (int, float)) and not isinstance(value, bool) and low <= value <= high:
        return value
    raise TrunklineError._of_call(
        "OPTION_INVALID", f"{name} must be a number of seconds from {low} to {high}, not {value!r}"
    )


def check_timeout(value: object) -> float | None:
    return None if value is None else check_seconds("timeout", value)


def check_text(name: str, value: object, code: str = "OPTION_INVALID") -> str:
    if not isinstance(value, str):
        raise TrunklineError._of_call(code, f"{name} must be a string, not {type(value).__name__}")
    try:
        value.encode()
    except UnicodeEncodeError:
        raise TrunklineError._of_call(code, f"{name} contains an unpaired surrogate") from None
    return value


def check_choice(name: str, value: Any, choices: tuple[str, ...]) -> None:
    if value not in choices:
        raise TrunklineError._of_call("OPTION_INVALID", f"{name} must be one of {', '.join(choices)}, not {value!r}")


def shorten(text: str, length: int) -> str:
    """Truncates a human-readable text, and replaces the characters that UTF-8 cannot encode."""
    return text[:length].encode(errors="replace").decode()


@functools.lru_cache(1024)
def warn_once(text: str) -> None:
    log.warning("%s", text)


def read_flag(name: str, value: object) -> bool:
    """Returns the truth value of an option, and warns if it is not a bool."""
    try:
        return check_flag(name, value)
    except TrunklineError as error:
        warn_once(f"{error.message}: it counts as {bool(value)}")
        return bool(value)


def check_flag(name: str, value: object) -> bool:
    # A string such as "false" from the environment would count as true.
    if value is None or (isinstance(value, int) and value in (0, 1)):
        return bool(value)
    raise TrunklineError._of_call("OPTION_INVALID", f"{name} must be a bool, not {value!r}")


def is_async(function: Callable[..., object]) -> bool:
    candidates = (function, type(function).__call__)
    return any(inspect.iscoroutinefunction(each) or inspect.isasyncgenfunction(each) for each in candidates)


def check_callable(name: str, function: object, *, plain: bool = False) -> None:
    if not callable(function):
        raise TrunklineError._of_call("OPTION_INVALID", f"{name} must be callable, not {type(function).__name__}")
    if plain and is_async(function):
        raise TrunklineError._of_call("OPTION_INVALID", f"{name} must be a plain function, not an async function")


def check_function(name: str, function: object, *, plain: bool = False) -> None:
    """Rejects a generator function, because calling one runs none of its code."""
    check_callable(name, function, plain=plain)
    candidates = (function, type(function).__call__)
    if any(inspect.isgeneratorfunction(each) or inspect.isasyncgenfunction(each) for each in candidates):
        raise TrunklineError._of_call("OPTION_INVALID", f"{name} must not be a generator")


def check_listener(name: str, listener: Listener | None, *, plain: bool = False) -> Listener | None:
    if listener is not None:
        check_function(name, listener, plain=plain)
    return listener


def check_keywords(function: str, options: Mapping[str, object], known: type) -> None:
    """Rejects keyword arguments that the TypedDict `known` does not declare, as Python does for named parameters."""
    if unknown := options.keys() - known.__annotations__.keys():
        raise TypeError(f"{function}() got an unexpected keyword argument {min(unknown)!r}")
