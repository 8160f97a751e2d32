"""Classifies what application code raises, which can be any `BaseException`."""

import asyncio
import inspect
import signal
import threading
import traceback
from collections.abc import Iterator


def _leaves(error: BaseException) -> Iterator[BaseException]:
    if isinstance(error, BaseExceptionGroup):
        for each in error.exceptions:
            yield from _leaves(each)
    else:
        yield error


def is_cancellation(error: BaseException) -> bool:
    """Whether the error only stopped a handler. A task group wraps the GeneratorExit that closes its generator."""
    return all(isinstance(each, asyncio.CancelledError | GeneratorExit) for each in _leaves(error))


def is_permanent(error: BaseException) -> bool:
    """Whether the error is a PermanentError, or a group of nothing else, as a task group raises it."""
    return all(getattr(type(each), "_trunkline_permanent", False) is True for each in _leaves(error))


def describe_permanent(error: BaseException) -> str:
    """Returns the texts of the errors in a group, whose own text only counts them."""
    return "; ".join(dict.fromkeys(map(describe, _leaves(error))))


def is_interrupt(error: BaseException) -> bool:
    """Whether Ctrl-C or a signal handler raised the error in the code that happened to run. It must propagate."""
    if threading.current_thread() is not threading.main_thread():
        return False
    return isinstance(error, KeyboardInterrupt) or (isinstance(error, SystemExit) and _is_from_signal(error))


def _is_from_signal(error: BaseException) -> bool:
    handlers = [getattr(signal.getsignal(each), "__code__", None) for each in signal.valid_signals()]
    caller = None
    for frame, _ in traceback.walk_tb(error.__traceback__):
        # A signal handler that has unregistered itself is recognized by its argument, the interrupted frame.
        _, rest, _, values = inspect.getargvalues(frame)
        extra = values.get(rest or "")
        arguments = [*values.values(), *(extra if isinstance(extra, tuple) else ())]
        if frame.f_code in handlers or (caller is not None and any(each is caller for each in arguments)):
            return True
        caller = frame
    return False


def is_own_failure(error: BaseException) -> bool:
    """Whether the error is a failure of the application code that the current task has called.

    A CancelledError is one if it came from something that the code awaited, and not from cancelling the task.
    """
    task = asyncio.current_task()
    if is_cancellation(error) and task is not None and task.cancelling():
        return False
    return not is_interrupt(error)


def describe(error: BaseException) -> str:
    """Returns the text of an exception, whose `__str__` may raise in turn."""
    try:
        return str(error) or repr(error)
    except BaseException:
        return type(error).__name__
