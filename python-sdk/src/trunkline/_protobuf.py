"""The subset of the Protocol Buffers encoding that the protocol uses. Malformed input raises `ValueError`."""

import dataclasses
import functools
from collections.abc import Callable, Iterator
from typing import Any, Self, get_args, get_origin

VARINT, FIXED64, BYTES, FIXED32 = 0, 1, 2, 5
_Schema = dict[int, tuple[str, Any, bool]]


def varint(value: int) -> bytes:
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
    at = 0
    while at < len(data):
        tag, at = _read_varint(data, at)
        number, kind = tag >> 3, tag & 7
        if number == 0 or kind not in (VARINT, FIXED64, BYTES, FIXED32):
            raise ValueError(f"the field tag {tag} is invalid")
        if kind == VARINT:
            value, at = _read_varint(data, at)
            yield number, kind, value
            continue
        length, at = _read_varint(data, at) if kind == BYTES else (8 if kind == FIXED64 else 4, at)
        if at + length > len(data):
            raise ValueError(f"field {number} is truncated")
        yield number, kind, data[at : at + length]
        at += length


class Payload:
    """Base of dataclasses whose fields are declared in the order of their field numbers, starting at 1.

    The type `int | None` stands for `optional sint32`.
    """

    def encode(self) -> bytes:
        parts = []
        for number, (name, kind, repeated) in _schema(type(self)).items():
            value = getattr(self, name)
            if kind == int | None:
                parts.append(b"" if value is None else varint_field(number, zigzag(value)))
            elif not value:
                continue
            elif repeated and kind is int:
                parts.append(bytes_field(number, b"".join(map(varint, value))))
            else:
                parts += [_encode_field(number, each) for each in (value if repeated else [value])]
        return b"".join(parts)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        payload, schema = cls(), _schema(cls)
        for number, wire_type, raw in read_fields(data):
            if number not in schema:
                continue
            name, kind, repeated = schema[number]
            if not repeated:
                setattr(payload, name, _decode_field(kind, wire_type, raw))
            elif kind is int and wire_type == BYTES:
                at = 0
                while at < len(raw):
                    value, at = _read_varint(raw, at)
                    getattr(payload, name).append(value)
            else:
                getattr(payload, name).append(_decode_field(kind, wire_type, raw))
        return payload


def _read_schema(payload: Any) -> _Schema:
    """Maps each field number to the field's name, its element type and whether it is repeated."""
    schema = {}
    for number, field in enumerate(dataclasses.fields(payload), 1):
        repeated = get_origin(field.type) is list
        is_wrapped = get_args(field.type) and field.type != int | None
        schema[number] = (field.name, get_args(field.type)[0] if is_wrapped else field.type, repeated)
    return schema


_schema: Callable[[type], _Schema] = functools.cache(_read_schema)


def _encode_field(number: int, value: int | str | bytes | Payload) -> bytes:
    if isinstance(value, int):
        return varint_field(number, value)
    return bytes_field(number, value if isinstance(value, bytes) else value.encode())


def _decode_field(kind: Any, wire_type: int, raw: Any) -> object:
    if wire_type != (VARINT if kind in (int, bool, int | None) else BYTES):
        raise ValueError(f"a field has the unexpected wire type {wire_type}")
    if kind is str:
        return raw.decode(errors="replace")
    if kind in (int, bool, bytes):
        return kind(raw)
    return unzigzag(raw) if kind == int | None else kind.decode(raw)
