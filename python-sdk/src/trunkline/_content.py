"""The meta and body of data messages (PROTOCOL.md §3.3)."""

import json
import math
import re
import struct
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias

from ._errors import TrunklineError, check_text, warn_once
from ._failures import describe
from ._models import to_json, with_json_keys
from ._protobuf import BYTES, FIXED64, VARINT, bytes_field, read_fields, unzigzag, varint_field, zigzag

Attribute: TypeAlias = str | int | float | bool | bytes

# Flags of the message header.
SNAPSHOT, SNAPSHOT_END, FINAL, REDELIVERED, JSON, TIMED, REMOVED, ID = (1 << bit for bit in range(8))

MAX_META = 65_535
_DOUBLE = struct.Struct("<d")
_TEXT_FIELDS = {1: "tag", 2: "key", 4: "content_type", 7: "id"}
_encode_json = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=to_json).encode
# Matches every key that `json` has converted to a string, and some others.
_CONVERTED_KEY = re.compile(r'"(?:[-\d][-+.e\d]*|true|false|null)":')


class Content(NamedTuple):
    """An encoded data message without its header."""

    flags: int
    meta: bytes
    body: bytes


@dataclass(slots=True)
class Meta:
    tag: str = ""
    key: str = ""
    attrs: Mapping[str, Attribute] = field(default_factory=dict)
    content_type: str = ""
    ttl_ms: int = 0
    delay_ms: int = 0
    id: str = ""


def encode_body(body: object) -> tuple[int, bytes]:
    """Returns the flags and bytes of a body: `None` is empty, a string is UTF-8, and other values are JSON."""
    if isinstance(body, (bytes, bytearray, memoryview)):
        return 0, bytes(body)
    if body is None:
        return 0, b""
    try:
        return (0, body.encode()) if isinstance(body, str) else (JSON, _to_text(body).encode())
    except Exception as error:
        raise TrunklineError("BODY_INVALID", f"the body cannot be encoded: {describe(error)}") from error


def _to_text(body: object) -> str:
    try:
        text = _encode_json(body)
    except (TypeError, ValueError) as error:
        if isinstance(error, ValueError) and not str(error).startswith("Out of range float"):
            raise
        # `json` has no hook for keys or NaN, and only a body that has them pays for the copy.
        text = _encode_json(_to_plain(body))
    if _CONVERTED_KEY.search(text):
        json.loads(text, object_pairs_hook=_check_keys)
    return text


def _to_plain(value: object) -> object:
    if isinstance(value, float) and not math.isfinite(value):
        warn_once("a body contains NaN or an infinity, which JSON lacks: it is sent as null")
        return None
    if value is None or isinstance(value, (str, int, float)):
        return value
    if isinstance(value, dict):
        return {key: _to_plain(each) for key, each in with_json_keys(value).items()}
    if isinstance(value, (list, tuple)):
        return [_to_plain(each) for each in value]
    return _to_plain(to_json(value))


def _check_keys(pairs: list[tuple[str, object]]) -> None:
    if len(dict(pairs)) < len(pairs):
        raise ValueError('a dictionary has keys that are equal in JSON, such as 1 and "1"')


def encode_meta(meta: Meta) -> bytes:
    if not isinstance(meta.attrs, Mapping):
        raise TrunklineError("META_INVALID", f"attrs must be a mapping, not {type(meta.attrs).__name__}")
    encoded = _text(1, meta.tag) + _text(2, meta.key)
    for name, value in meta.attrs.items():
        if value is not None:
            entry = bytes_field(1, check_text("an attribute name", name, "META_INVALID").encode())
            encoded += bytes_field(3, entry + bytes_field(2, _encode_value(name, value)))
    encoded += _text(4, meta.content_type)
    if meta.ttl_ms:
        encoded += varint_field(5, meta.ttl_ms)
    if meta.delay_ms:
        encoded += varint_field(6, meta.delay_ms)
    return _within_limit(encoded + _text(7, meta.id))


def encode_key(key: str) -> bytes:
    """Like `encode_meta` for a key alone, which is all that most rows have."""
    return _within_limit(_text(2, key))


def _within_limit(encoded: bytes) -> bytes:
    if len(encoded) > MAX_META:
        raise TrunklineError("META_INVALID", f"the metadata is {len(encoded)} bytes, but the limit is {MAX_META}")
    return encoded


def _text(number: int, value: str) -> bytes:
    return b"" if value == "" else bytes_field(number, check_text(_TEXT_FIELDS[number], value, "META_INVALID").encode())


def _encode_value(name: str, value: object) -> bytes:
    if isinstance(value, str):
        return bytes_field(1, check_text(f"the attribute {name!r}", value, "META_INVALID").encode())
    if isinstance(value, bool):
        return varint_field(5, value)
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes_field(6, bytes(value))
    if isinstance(value, float):
        # Every number has one encoding, so 100.0 is sent as the integer 100 (M-7).
        is_negative_zero = value == 0 and math.copysign(1, value) < 0
        if is_negative_zero or not value.is_integer() or abs(value) >= 2**53:
            return bytes([4 << 3 | FIXED64]) + _DOUBLE.pack(value)
        value = int(value)
    if isinstance(value, int) and -(2**63) <= value < 2**64:
        return varint_field(2, zigzag(value)) if value < 2**63 else varint_field(3, value)
    raise TrunklineError(
        "META_INVALID", f"the attribute {name!r} must be a string, 64-bit integer, float, bool or bytes"
    )


def decode_meta(data: bytes) -> Meta:
    attrs: dict[str, Attribute] = {}
    meta = Meta(attrs=attrs)
    try:
        for number, kind, raw in read_fields(data):
            if kind == BYTES and number in _TEXT_FIELDS:
                setattr(meta, _TEXT_FIELDS[number], raw.decode())
            elif kind == BYTES and number == 3:
                entry = {part: value for part, part_kind, value in read_fields(raw) if part_kind == BYTES}
                name, value = entry.get(1, b"").decode(), _decode_value(entry.get(2, b""))
                if value is not None:
                    attrs[name] = value
            elif kind == VARINT and number in (5, 6):
                setattr(meta, "ttl_ms" if number == 5 else "delay_ms", raw)
    except ValueError as error:
        raise TrunklineError("META_INVALID", f"the metadata cannot be decoded: {error}") from None
    return meta


def _decode_value(data: bytes) -> Attribute | None:
    value = None
    for number, kind, raw in read_fields(data):
        if (number, kind) == (1, BYTES):
            value = raw.decode()
        elif (number, kind) == (2, VARINT):
            value = unzigzag(raw)
        elif (number, kind) == (4, FIXED64):
            value = _DOUBLE.unpack(raw)[0]
        elif (number, kind) == (5, VARINT):
            value = bool(raw)
        elif (number, kind) in ((3, VARINT), (6, BYTES)):
            value = raw
    return value
