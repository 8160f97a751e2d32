"""The process and the event loop to which a client belongs."""

import asyncio
import os

from ._errors import TrunklineError

GONE = "the client's event loop has been closed, or runs in the parent process"


def check_process(pid: int) -> None:
    if os.getpid() != pid:
        raise TrunklineError._of_call(
            "STATE_INVALID", "a client cannot be used after fork: connect in the child process"
        )


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None


class Owner:
    loop: asyncio.AbstractEventLoop

    def __init__(self) -> None:
        self.pid = os.getpid()

    def adopt(self) -> None:
        self.loop = asyncio.get_running_loop()

    @property
    def is_gone(self) -> bool:
        """Whether nothing is left to close, because this is a forked child or the loop has been closed."""
        return os.getpid() != self.pid or self.loop.is_closed()

    def check(self) -> None:
        """Rejects a call from another loop or thread, which would corrupt the client's state or wait forever."""
        check_process(self.pid)
        running = running_loop()
        # A program may register handlers between two runs of its loop.
        if running is self.loop or (running is None and not self.loop.is_running() and not self.loop.is_closed()):
            return
        text = "an asyncio client can be used only in the event loop that connected it"
        remedy = "use asyncio.run_coroutine_threadsafe, or a client from trunkline.sync.connect"
        raise TrunklineError._of_call("STATE_INVALID", f"{text}: {remedy}")
