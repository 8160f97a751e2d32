"""A real dispatcher in a child process, and helpers for asynchronous tests."""

import asyncio
import functools
import json
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]
# Upper bound for any wait, in seconds. It ends a test that hangs.
PATIENCE = 60

PLAIN, KEYED, LOSSLESS = 1000, 2000, 3000
QUEUE, IMPATIENT_QUEUE = 4000, 5000
CACHED = 6000
SERVICES = [
    {"code": "1000-1999", "linger": "0s"},
    {"code": "2000-2999", "keep": "lastPerKey", "linger": "0s"},
    {"code": "3000-3999", "overflow": ["block"], "linger": "0s"},
    {"code": "6000-6999", "cache": "1m", "deadline": "1h", "linger": "0s"},
    *({"code": QUEUE + offset, "kind": "queue", "retry": "immediate"} for offset in range(250)),
    {"code": IMPATIENT_QUEUE, "kind": "queue", "ackTimeout": "1s", "retry": "immediate"},
]


class Dispatcher:
    def __init__(self, folder, **configuration):
        self.file = folder / "trunkline.json"
        self.configuration = {"listen": ["tcp://127.0.0.1:0"], "dataDirectory": "data", "services": SERVICES}
        self.configuration |= configuration
        self.start()
        # A restart uses the same ports.
        self.configuration["listen"] = self.addresses

    @property
    def address(self):
        return self.addresses[0]

    def start(self):
        self.file.write_text(json.dumps(self.configuration))
        command = [os.environ.get("NODE", "node"), REPOSITORY / "cli/bin/trunkline.js", "dispatcher", "--config"]
        self.process = subprocess.Popen([*command, self.file], stderr=subprocess.PIPE, text=True)
        self.addresses, lines = [], []
        for line in self.process.stderr:
            lines.append(line)
            if '"msg":"listening"' in line:
                self.addresses.append(json.loads(line)["address"])
            if '"msg":"dispatcher started"' in line:
                break
        else:
            raise AssertionError("".join(lines))
        # pytest shows the dispatcher's log for a test that fails.
        self.reader = threading.Thread(target=sys.stderr.writelines, args=[self.process.stderr], daemon=True)
        self.reader.start()

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.reader.join()
        self.process.stderr.close()

    def restart(self):
        self.kill()
        self.start()


def in_loop(test):
    """Runs an async test in its own event loop, and fails it if the loop reports an unhandled error."""

    @functools.wraps(test)
    def run(*args, **kwargs):
        async def main():
            asyncio.get_running_loop().set_exception_handler(lambda _, context: errors.append(context))
            await asyncio.wait_for(test(*args, **kwargs), PATIENCE)

        errors = []
        asyncio.run(main())
        assert errors == []

    return run


async def forever():
    await asyncio.Event().wait()


def leftovers():
    """Returns the names of the tasks and threads that the SDK has started for handlers."""
    names = [each.get_name() for each in asyncio.all_tasks()] + [each.name for each in threading.enumerate()]
    return [each for each in names if each.startswith("trunkline-") and each != "trunkline-connection"]


async def until(condition):
    while not condition():
        await asyncio.sleep(0.005)


def wait_until(condition):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.005)


def python(source, *args):
    """Starts a Python program that can import the SDK."""
    environment = {**os.environ, "PYTHONPATH": str(REPOSITORY / "python-sdk/src")}
    command = [sys.executable, "-u", "-c", source, *map(str, args)]
    return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
