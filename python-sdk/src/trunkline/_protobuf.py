"""The subset of the Protocol Buffers encoding that the protocol uses. Malformed input raises `ValueError`."""

import dataclasses
import functools
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple, Self, get_args, get_origin

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5
_WIRE_TYPES = frozenset([VARINT, FIXED64, BYTES, FIXED32])
_WITH_VARINT = frozenset([VARINT, BYTES])
_ONE_BYTE = [bytes([each]) for each in range(128)]


def varint(value: int) -> bytes:
    if value < 128:
        return _ONE_BYTE[value]
    if value < 16384:
        return bytes((value & 127 | 128, value >> 7))
    out = bytearray()
    while value > 127:
        out.append(value & 127 | 128)
        value >>= 7
    out.append(value)
    return bytes(out)


def zigzag(value: int) -> int:
    return value * 2 if value >= 0 else -value * 2 - 1


def unzigzag(value: int) -> int:
    return (value >> 1) ^ -(value & 1)


def varint_field(number: int, value: int) -> bytes:
    return varint(number << 3) + varint(value)


def bytes_field(number: int, value: bytes) -> bytes:
    return varint(number << 3 | BYTES) + varint(len(value)) + value


def _read_varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while at < len(data) and shift < 70:
        byte = data[at]
        at += 1
        value |= (byte & 127) << shift
        if byte < 128:
            return value & (2**64 - 1), at
        shift += 7
    raise ValueError("a varint is truncated or too long")


def read_fields(data: bytes) -> Iterator[tuple[int, int, Any]]:
    """Yields the number, wire type and value of each field. The value is an integer for VARINT, otherwise bytes."""
    at, end = 0, len(data)
    while at < end:
        # Most varints have one byte, and reading those here halves the time.
        tag, at = (data[at], at + 1) if data[at] < 128 else _read_varint(data, at)
        number, kind = tag >> 3, tag & 7
        if number == 0 or kind not in _WIRE_TYPES:
            raise ValueError(f"the field tag {tag} is invalid")
        if kind in _WITH_VARINT:
            length, at = (data[at], at + 1) if at < end and data[at] < 128 else _read_varint(data, at)
            if kind == VARINT:
                yield number, kind, length
                continue
        else:
            length = 8 if kind == FIXED64 else 4
        if at + length > end:
            raise ValueError(f"field {number} is truncated")
        yield number, kind, data[at : at + length]
        at += length


class Payload:
    """Base of dataclasses whose fields are declared in the order of their field numbers, starting at 1.

    The type `int | None` stands for `optional sint32`.
    """

    def encode(self) -> bytes:
        writers, optional, _, _ = _codec(type(self))
        encoded = b""
        for name, value in vars(self).items():
            if value or (name in optional and value is not None):
                encoded += writers[name](value)
        return encoded

    @classmethod
    def of(cls, **fields: Any) -> Self:
        """Like the constructor, but stores only the given fields, which also halves the time of `encode`.

        The class provides the other defaults, so it must have no repeated field.
        """
        payload = object.__new__(cls)
        payload.__dict__ = fields
        return payload

    @classmethod
    def decode(cls, data: bytes) -> Self:
        _, _, readers, repeated = _codec(cls)
        payload = cls() if repeated else object.__new__(cls)
        for number, wire_type, raw in read_fields(data):
            if number not in readers:
                continue
            name, expected, read = readers[number]
            if wire_type == expected:
                if name in repeated:
                    getattr(payload, name).append(read(raw))
                else:
                    setattr(payload, name, read(raw))
            elif name in repeated and wire_type == BYTES:
                at = 0
                while at < len(raw):
                    value, at = _read_varint(raw, at)
                    getattr(payload, name).append(value)
            else:
                raise ValueError(f"a field has the unexpected wire type {wire_type}")
        return payload

    def replace(self, **changes: Any) -> Self:
        """Like `dataclasses.replace`, which takes five times as long."""
        return self.of(**vars(self) | changes)


class _Codec(NamedTuple):
    writers: dict[str, Callable[[Any], bytes]]
    # The names of the fields that are sent although they are 0.
    optional: set[str]
    # By field number: the name, the wire type and the conversion.
    readers: dict[int, tuple[str, int, Callable[[Any], object]]]
    repeated: set[str]


def _build_codec(payload: Any) -> _Codec:
    codec = _Codec({}, set(), {}, set())
    for number, field in enumerate(dataclasses.fields(payload), 1):
        kind: Any = field.type
        is_repeated = get_origin(kind) is list
        if kind == int | None:
            codec.optional.add(field.name)
        elif get_args(kind):
            kind = get_args(kind)[0]
        if is_repeated:
            codec.repeated.add(field.name)
        codec.writers[field.name] = _writer(number, kind, is_repeated=is_repeated)
        wire_type = VARINT if kind in (int, bool, int | None) else BYTES
        codec.readers[number] = (field.name, wire_type, _READERS.get(kind) or kind.decode)
    return codec


_codec: Callable[[type], _Codec] = functools.cache(_build_codec)
_READERS: dict[object, Callable[[Any], object]] = {
    int: int,
    bool: bool,
    bytes: bytes,
    str: lambda raw: raw.decode(errors="replace"),
    int | None: unzigzag,
}


def _writer(number: int, kind: Any, *, is_repeated: bool) -> Callable[[Any], bytes]:
    if is_repeated and kind is int:
        return lambda values: bytes_field(number, b"".join(map(varint, values)))
    if is_repeated:
        write = _writer(number, kind, is_repeated=False)
        return lambda values: b"".join(map(write, values))
    if kind == int | None:
        return lambda value: varint_field(number, zigzag(value))
    if kind in (int, bool):
        tag = varint(number << 3)
        return lambda value: tag + varint(value)
    tag = varint(number << 3 | BYTES)

    def write_bytes(value: Any) -> bytes:
        data: bytes = value if isinstance(value, bytes) else value.encode()
        return tag + varint(len(data)) + data

    return write_bytes
