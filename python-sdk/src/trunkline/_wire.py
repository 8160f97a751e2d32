"""Message headers and batches (PROTOCOL.md §3 and §4)."""

import struct
from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from ._content import FINAL, SNAPSHOT, SNAPSHOT_END
from ._errors import MAX_SEQUENCE
from ._messages import Message

HEADER_BYTES = 32
MAX_BATCH = 64 * 1024 * 1024
VERSION = 1

# The fields are length, version and type as one number, words, flags, code, line, sequence, generation, meta, reserved.
_HEADER = struct.Struct("<IHBBIIQIHH")


class Type(IntEnum):
    REQUEST, RESPONSE, CANCEL, PROBE, PROBE_REPLY = range(1, 6)
    HELLO, WELCOME, HEARTBEAT, BYE, RESET, CREDIT = range(16, 22)
    DELTA, MARK = range(23, 25)
    ACCEPTED, REFUSED, END, STATUS, GAP, OFFER, WITHDRAW, NOTICE, POSITION, ROUTES, SHARE, SYNC, IDLE = range(32, 45)
    PUBLISH, PUBLISHED, ACK, NACK, EXTEND, SETTLED, RECALL, FLOW, AGAIN, TIMESTAMP, RENEW, EXPIRY = range(48, 60)
    LOAD, DETACH, MARKED, BEHIND, PUSH, PUSHED, SKIP = range(60, 67)
    PARSED, OUTDATED, FLUSH, FLUSHED, INVALIDATE, INVALIDATED = range(67, 73)
    PAUSE = 75


# The bit in the `sequence` of a BEHIND message that says that the responses are late (M-203).
BEHIND_LATE = 1


class SkipMode(IntEnum):
    """Whether a late reader skips responses, and reports a gap (PROTOCOL.md §49)."""

    NEVER, REPORTED, QUIET = range(3)


class LoadPhase(IntEnum):
    """What a LOAD message reports in its `sequence` field (PROTOCOL.md §31)."""

    COMPLETE = 0
    LOADING = 1
    ASSUMED = 3
    DECLARED = 4


# The `code` of an AGAIN or NOTICE about the whole session (PROTOCOL.md §18.1, §23.3).
NO_SERVICE = 0
# The `sequence` of such an AGAIN from a node that is cut off, and not stopping (§23.4).
CUT_OFF = 0

FIRST_APPLICATION_TYPE = 128
_KNOWN_TYPES = frozenset([*Type, *range(FIRST_APPLICATION_TYPE, 256)])
_KNOWN_V1 = frozenset(each << 8 | VERSION for each in _KNOWN_TYPES)
_RESPONSE_V1 = Type.RESPONSE << 8 | VERSION


class Route(NamedTuple):
    """The header fields that say what a message refers to."""

    code: int = 0
    line: int = 0
    sequence: int = 0
    generation: int = 0


NO_ROUTE = Route()


class Frame(NamedTuple):
    """A received message of any type except RESPONSE."""

    type: int
    route: Route
    body: bytes
    size: int
    flags: int = 0


@dataclass(slots=True)
class Run:
    """Consecutive responses with the same line ID and the same SNAPSHOT, SNAPSHOT_END and FINAL flags."""

    line: int
    flags: int
    messages: list[Message]
    size: int = 0


class BatchError(Exception):
    """A batch has an invalid header at offset `at`. `fault` is the name from PROTOCOL.md §3.4."""

    def __init__(self, fault: str, at: int) -> None:
        super().__init__(f"invalid header ({fault}) at byte {at}")
        self.fault = fault
        self.at = at


def encode_message(kind: int, route: Route, content: tuple[int, bytes, bytes]) -> bytes:
    """`content` has the fields of a `Content`."""
    flags, meta, body = content
    length = HEADER_BYTES + len(meta) + len(body)
    return _HEADER.pack(length, kind << 8 | VERSION, 8, flags, *route, len(meta), 0) + meta + body


def split_batch(batch: bytes, max_message: int) -> list[Frame | Run]:
    """Validates and splits a batch. One invalid header voids the whole batch (M-10).

    This loop runs for every received message, so it checks an ordinary header in one condition and calls no helper.
    """
    items: list[Frame | Run] = []
    unpack, total, run_flags = _HEADER.unpack_from, len(batch), SNAPSHOT | SNAPSHOT_END | FINAL
    run: Run | None = None
    at = 0
    while True:
        if total - at < HEADER_BYTES:
            raise BatchError("short", at)
        header = unpack(batch, at)
        length, kind, words, flags, code, line, sequence, generation, meta, reserved = header
        meta_at = at + words * 4
        body_at = meta_at + meta
        end = at + length
        if (
            (kind != _RESPONSE_V1 and kind not in _KNOWN_V1)
            or words != 8
            or reserved
            or not body_at <= end <= total
            or length > max_message
            or sequence > MAX_SEQUENCE
        ) and (fault := _find_fault(header, total - at, max_message)):
            raise BatchError(fault, at)
        if kind == _RESPONSE_V1:
            if run is None or run.line != line or run.flags != flags & run_flags:
                run = Run(line, flags & run_flags, [])
                items.append(run)
            run.messages.append(Message(header, batch[meta_at:body_at], batch[body_at:end]))
            run.size += length
        else:
            run = None
            items.append(Frame(kind >> 8, Route(code, line, sequence, generation), batch[body_at:end], length, flags))
        if end == total:
            return items
        at = end


def _find_fault(header: tuple[int, ...], available: int, max_message: int) -> str | None:
    length, kind, words, _, _, _, sequence, _, meta, reserved = header
    faults = (
        ("length", not HEADER_BYTES <= length <= available),
        ("tooLarge", length > max_message),
        ("version", kind & 255 != VERSION),
        ("type", kind >> 8 not in _KNOWN_TYPES),
        ("headerLength", not HEADER_BYTES <= words * 4 <= length),
        ("sequence", sequence > MAX_SEQUENCE),
        ("meta", words * 4 + meta > length),
        ("reserved", reserved != 0),
    )
    return next((name for name, is_present in faults if is_present), None)
