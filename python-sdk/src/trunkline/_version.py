"""The product version that the client reports, and the rule for the dispatcher's (PROTOCOL.md §5.9)."""

import re

from ._errors import TrunklineError

VERSION = "2.0.0"

MAX_VERSION = 64


def _major(version: str) -> int:
    digits = re.match(r"[0-9]+", version)
    return int(digits[0]) if digits else 0


def refuse_older_dispatcher(address: str, reported: str) -> TrunklineError | None:
    """Returns the error that refuses a dispatcher of an older major version."""
    version = reported[:MAX_VERSION] or "1.x"
    if _major(version) >= _major(VERSION):
        return None
    text = f"the dispatcher at {address} runs Trunkline {version}, but this process runs {VERSION}"
    return TrunklineError._of_call("VERSION_UNSUPPORTED", f"{text}: upgrade the dispatcher first")
