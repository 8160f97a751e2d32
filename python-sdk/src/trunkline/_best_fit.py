"""Chooses among the members of a union that all accept a value."""

import dataclasses
from collections.abc import Iterator
from datetime import date
from typing import Any

from . import _pydantic
from ._mismatch import AmbiguityError
from ._models import field_names, name_of, to_json

_IGNORED = object()


def best_fit(value: object, fits: list[tuple[Any, object]]) -> object:
    """Lets Pydantic choose. Without it, a member wins only if it keeps all that the others keep, and more."""
    for chosen in _pydantic.choose(value, [member for member, _ in fits]):
        return next((result for _, result in fits if result == chosen and type(result) is type(chosen)), chosen)
    dropped = [set(_dropped(value, result, ())) for _, result in fits]
    for own, (_, result) in zip(dropped, fits, strict=True):
        if all(own is other or own < other for other in dropped):
            return result
    names = " and ".join(name_of(member) for member, _ in fits)
    raise AmbiguityError(f"fits both {names}: give each a Literal field that tells them apart")


def _dropped(value: Any, result: Any, path: tuple[object, ...]) -> Iterator[tuple[object, ...]]:
    """Yields the paths of the fields that a result ignores, and of the dates that it would write differently."""
    if result is _IGNORED or (isinstance(result, date) and to_json(result) != value):
        yield path
    if not isinstance(value, dict | list):
        return
    parts = list(value.items() if isinstance(value, dict) else enumerate(value))
    if result is _IGNORED or dataclasses.is_dataclass(result):
        names = field_names(type(result)) or ()
        result = [getattr(result, str(name), None) if name in names else _IGNORED for name, _ in parts]
    if isinstance(result, dict | list | tuple):
        for (name, each), kept in zip(parts, result.values() if isinstance(result, dict) else result, strict=False):
            yield from _dropped(each, kept, (*path, name))
