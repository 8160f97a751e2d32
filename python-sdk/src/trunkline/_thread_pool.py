"""Keeps idle threads for reuse. A busy thread is never shared, so a blocked handler delays no other."""

import asyncio
import contextlib
import os
import queue
import threading
import weakref
from collections.abc import Callable

# @limit Idle threads | {count} per event loop | The thread ends.
MAX_IDLE_THREADS = 64
# @limit Time for which a thread stays idle | {seconds} | The thread ends.
IDLE_TIMEOUT = 10


class PooledThread:
    def __init__(self, loop: asyncio.AbstractEventLoop, idle: list["PooledThread"]) -> None:
        self.jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        # An exception can leave thread-local state unfinished, such as a transaction that the next call would commit.
        self.is_reusable = True
        self._loop = loop
        self._idle = idle
        self._thread = threading.Thread(target=self._run, name="trunkline-handler", daemon=True)
        self._thread.start()

    def release(self) -> None:
        """Called in the event loop when the thread has finished its jobs."""
        if self.is_reusable and len(self._idle) < MAX_IDLE_THREADS:
            self._thread.name = "trunkline (idle)"
            self._idle.append(self)
        else:
            self.jobs.put(None)

    def _run(self) -> None:
        while self._run_next():
            pass

    def _run_next(self) -> bool:
        try:
            job = self.jobs.get(timeout=IDLE_TIMEOUT)
        except queue.Empty:
            # Either this thread or `take_thread` removes it from the list, never both.
            with contextlib.suppress(ValueError):
                self._idle.remove(self)
                return False
            return not self._loop.is_closed()
        if job is not None:
            job()
        return job is not None


# Each loop has its own threads, because under gevent they are greenlets of the loop's native thread.
_idle_threads: weakref.WeakKeyDictionary[asyncio.AbstractEventLoop, list[PooledThread]] = weakref.WeakKeyDictionary()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_idle_threads.clear)


def take_thread(loop: asyncio.AbstractEventLoop) -> PooledThread:
    """Returns the thread that has become idle last, so that surplus ones expire, or else a new one."""
    idle = _idle_threads.setdefault(loop, [])
    try:
        taken = idle.pop()
    except IndexError:
        return PooledThread(loop, idle)
    taken._thread.name = "trunkline-handler"
    return taken


def end_idle_threads(loop: asyncio.AbstractEventLoop) -> None:
    """Releases what handlers have left in thread-local storage, such as database connections."""
    idle = _idle_threads.get(loop, [])
    with contextlib.suppress(IndexError):
        while True:
            idle.pop().jobs.put(None)
