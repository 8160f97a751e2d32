"""Keeps the digits of JSON numbers that a float cannot hold, until the conversion knows which are Decimals."""

import contextvars
import json
import re
from collections.abc import Callable
from decimal import Decimal
from typing import Any, TypeAlias

# The floats that may have been rounded, by identity, each with its literal.
Literals: TypeAlias = dict[int, tuple[float, str]]

# Reduces a text to the outline of its numbers. Searching that is 5 times as fast as a pattern with character classes.
_OUTLINE = bytes.maketrans(b"123456789.E-]} \t\r\n", b"0000000000e+,,,,,,")
# A number ends at a delimiter, unlike the digits of an ID in a string.
_LONG_DIGITS = re.compile(b"0" * 17 + rb"(?:,|e\+?0+,)")
_LONG_EXPONENT = re.compile(rb"e\+?0000*,")
# A float holds every shorter literal without an exponent.
_LONG_LITERAL = 16
# Those of the document that is being converted.
_literals: contextvars.ContextVar[Literals | None] = contextvars.ContextVar("literals", default=None)


def _may_round(body: bytes) -> bool:
    outline = body.translate(_OUTLINE) + b","
    return bool(_LONG_DIGITS.search(outline) or _LONG_EXPONENT.search(outline))


def _is_rounded(number: float, literal: str) -> bool:
    return repr(number) != literal and Decimal(repr(number)) != Decimal(literal)


def parse(body: bytes) -> tuple[Any, Literals]:
    """Returns the value of a JSON text, and its long numbers for `converting`."""
    literals: Literals = {}

    def parse_float(literal: str) -> float:
        number = float(literal)
        # The comparison also refuses an exponent that is too large for a Decimal.
        if _is_rounded(number, literal) if "e" in literal or "E" in literal else len(literal) >= _LONG_LITERAL:
            literals[id(number)] = (number, literal)
        return number

    return (json.loads(body, parse_float=parse_float) if _may_round(body) else json.loads(body)), literals


def has_rounded(body: bytes) -> bool:
    return _may_round(body) and any(_is_rounded(*each) for each in parse(body)[1].values())


def converting(literals: Literals, convert: Callable[[], Any]) -> Any:
    token = _literals.set(literals)
    try:
        return convert()
    finally:
        _literals.reset(token)


def any_rounded() -> bool:
    literals = _literals.get() or {}
    # Exact numbers are dropped, so that each is compared once, however many models ask.
    while literals:
        key, entry = literals.popitem()
        if _is_rounded(*entry):
            literals[key] = entry
            return True
    return False


def as_strings(value: object) -> object:
    """Replaces each rounded number with its literal."""
    if isinstance(value, dict):
        return {name: as_strings(each) for name, each in value.items()}
    if isinstance(value, list):
        return [as_strings(each) for each in value]
    entry = (_literals.get() or {}).get(id(value))
    return entry[1] if entry is not None and _is_rounded(*entry) else value
