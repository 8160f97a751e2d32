"""Params as canonical JSON: RFC 8785 with exact integers (PROTOCOL.md §9)."""

import json
import math
from collections.abc import Mapping
from json.encoder import encode_basestring
from typing import Any, NoReturn

from ._errors import TrunklineError
from ._models import to_json, with_json_keys

MAX_DEPTH = 64
_STRINGS = frozenset([str])


def encode_params(params: object) -> bytes:
    """Returns the bytes that identify a request. `None` means no params, and bytes are used unchanged."""
    if params is None:
        return b""
    if isinstance(params, (bytes, bytearray, memoryview)):
        return bytes(params)
    try:
        return _canonical(params, 0).encode()
    except UnicodeEncodeError:
        raise TrunklineError._of_call("PARAMS_INVALID", "the params contain an unpaired surrogate") from None
    except (ValueError, TypeError, RecursionError) as error:
        raise TrunklineError._of_call("PARAMS_INVALID", f"the params cannot be encoded: {error}") from None


def encode_stated_params(params: object, given: bytes = b"") -> bytes:
    """Like `encode_params`, but omits the fields that are `None`, unless the params in `given` have them."""
    return encode_params(_without_omitted(decode_params(encode_params(params)), decode_params(given)))


def _without_omitted(value: object, given: object) -> object:
    if not isinstance(value, dict):
        return value
    stated = given if isinstance(given, dict) else {}
    kept = [name for name, each in value.items() if each is not None or name in stated]
    return {name: _without_omitted(value[name], stated.get(name)) for name in kept}


def decode_params(params: bytes) -> Any:
    """Parses JSON params. Empty params yield `None`."""
    if not params:
        return None
    try:
        return _decode(params.decode())
    except (ValueError, RecursionError) as error:
        raise TrunklineError("PARAMS_INVALID", f"the params are not JSON: {error}") from None


def _reject_constant(word: str) -> NoReturn:
    raise ValueError(f"{word} is not a JSON number")


def _finite_float(literal: str) -> float:
    value = float(literal)
    if math.isinf(value):
        raise ValueError("a number is out of range")
    return value


_decode = json.JSONDecoder(parse_constant=_reject_constant, parse_float=_finite_float).decode
_scalar = json.JSONEncoder(ensure_ascii=False).encode


def _canonical(value: object, depth: int) -> str:
    if type(value) is str:
        return encode_basestring(value)
    if type(value) is int:
        return repr(value)
    if type(value) is dict and depth < MAX_DEPTH and _has_ascii_names(value):
        fields = [f"{encode_basestring(name)}:{_canonical(value[name], depth + 1)}" for name in sorted(value)]
        return "{" + ",".join(fields) + "}"
    return _canonical_other(value, depth)


def _has_ascii_names(fields: dict[Any, object]) -> bool:
    """Such names need no conversion, and sort alike by code points and by UTF-16 code units."""
    return _STRINGS.issuperset(map(type, fields)) and "".join(fields).isascii()


def _canonical_other(value: object, depth: int) -> str:
    if isinstance(value, float):
        return _number(value)
    if value is None or isinstance(value, (str, int)):
        return _scalar(value)
    if depth == MAX_DEPTH:
        raise ValueError(f"they are circular or nested deeper than {MAX_DEPTH} levels")
    if isinstance(value, (list, tuple)):
        return "[" + ",".join(_canonical(element, depth + 1) for element in value) + "]"
    if isinstance(value, Mapping):
        fields = {_name(key): each for key, each in with_json_keys(value).items()}
        if len(fields) < len(value):
            raise ValueError('a dictionary has keys that are equal in JSON, such as 1 and "1"')
        names = sorted(fields, key=_utf16)
        return "{" + ",".join(f"{_canonical(name, 0)}:{_canonical(fields[name], depth + 1)}" for name in names) + "}"
    return _canonical(to_json(value), depth)


def _name(key: object) -> str:
    """JSON has only string keys, so the key 1 is written as "1", as in a body."""
    if key is not None and not isinstance(key, (str, int, float)):
        raise ValueError(f"the field name {key!r} is not a string or a number")
    return key if isinstance(key, str) else _canonical(key, 0)


def _utf16(name: str) -> bytes:
    """Returns the sort key of a field name. RFC 8785 sorts by UTF-16 code units, and Python by code points."""
    return name.encode("utf-16-be")


def _number(value: float) -> str:
    """Formats a float like ECMAScript. Python's repr yields the same shortest digits in a different notation."""
    if not math.isfinite(value):
        raise ValueError(f"{value} is not a JSON number")
    if value == 0:
        return "0"
    sign = "-" if value < 0 else ""
    mantissa, _, exponent = float.__repr__(value).lstrip("-").partition("e")
    whole, _, fraction = mantissa.partition(".")
    digits = (whole + fraction).lstrip("0")
    point = len(digits) - len(fraction) + int(exponent or 0)
    digits = digits.rstrip("0")
    if len(digits) <= point <= 21:
        return sign + digits.ljust(point, "0")
    if 0 < point <= 21:
        return f"{sign}{digits[:point]}.{digits[point:]}"
    if -6 < point <= 0:
        return f"{sign}0.{'0' * -point}{digits}"
    rest = f".{digits[1:]}" if len(digits) > 1 else ""
    return f"{sign}{digits[0]}{rest}e{point - 1:+}"
