"""Classifies dataclasses, Pydantic models, dates and other types, and gives their values a JSON form."""

import dataclasses
import enum
import functools
import inspect
import operator
import re
import types
import typing
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, MutableMapping, MutableSequence, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Annotated, Any, Literal, TypeAlias, TypeVar, Union, get_args, get_origin
from uuid import UUID

from . import _pydantic
from ._annotations import field_types, named_tuple_types, typed_dict_fields

Encoder: TypeAlias = Callable[[Any], object]

SCALARS = (str, int, float, bool, types.NoneType)
LISTS = (list, Sequence, MutableSequence, Collection, Iterable)
DICTS = (dict, Mapping, MutableMapping)
UNIONS = (Union, types.UnionType)
_DURATION = re.compile(r"(-?)P(?=.)(?:(\d+)Y)?(?:(\d+)W)?(?:(\d+)D)?(?:T(?=.)(?:(\d+)H)?(?:(\d+)M)?(?:([\d.]+)S)?)?")


def _format_duration(value: timedelta) -> str:
    size = abs(value)
    return f"{'-' if value.days < 0 else ''}P{size.days}DT{size.seconds}.{size.microseconds:06}S"


def _parse_duration(text: str) -> timedelta:
    """Parses an ISO 8601 duration without months. A year has 365 days, as in Pydantic."""
    if (match := _DURATION.fullmatch(text)) is None:
        raise ValueError(text)
    years, weeks, days, hours, minutes, seconds = map(float, match.groups("0")[1:])
    size = timedelta(weeks=weeks, days=365 * years + days, hours=hours, minutes=minutes, seconds=seconds)
    return -size if match[1] else size


FROM_TEXT: dict[object, Callable[[str], object]] = {
    datetime: datetime.fromisoformat,
    date: date.fromisoformat,
    time: time.fromisoformat,
    timedelta: _parse_duration,
    Decimal: Decimal,
    UUID: UUID,
}


def field_names(kind: Any) -> Collection[str] | None:
    """Returns the fields of a dataclass, a Pydantic model or an optional union of these, or `None` for other types."""
    origin = get_origin(kind := unwrap(kind, annotated=True)) or kind
    if origin in UNIONS:
        members = [field_names(each) for each in get_args(kind) if each is not types.NoneType]
        return None if None in members else {name for names in members for name in names or ()}
    if isinstance(origin, type) and dataclasses.is_dataclass(origin):
        return [each.name for each in dataclasses.fields(origin)]
    return origin.model_fields.keys() if _pydantic.is_model(origin) else None


def is_union(hint: Any) -> bool:
    return get_origin(unwrap(hint, annotated=True)) in UNIONS


def to_json(value: object) -> object:
    """Returns the JSON form of a value that `json` cannot encode. The result may contain further such values."""
    # A proxy states the class that it stands for in `__class__`.
    if encode := _encoder(type(value)) or _value_encoder(value.__class__):
        return encode(value)
    raise ValueError(f"{type(value).__name__} is not a JSON type")


def _find_encoder(kind: Any) -> Encoder | None:
    if _pydantic.is_model(kind):
        return _pydantic.dump
    # A nested Response or Publication is a mistake, because its metadata would become part of the body.
    if dataclasses.is_dataclass(kind) and not kind.__module__.startswith("trunkline."):
        return _fields_encoder([each.name for each in dataclasses.fields(kind)])
    return _value_encoder(kind)


_encoder: Callable[[type], Encoder | None] = functools.lru_cache(1024)(_find_encoder)


def _fields_encoder(names: list[str]) -> Encoder:
    def encode(value: object) -> object:
        fields = {}
        for name in names:
            fields[name] = getattr(value, name)
        return fields

    return encode


def _value_encoder(kind: type) -> Encoder | None:
    return next((encode for base, encode in _VALUE_ENCODERS if issubclass(kind, base)), None)


def _sorted_set(value: Iterable[Any]) -> list[object]:
    """Equal sets must give equal params."""
    try:
        return sorted(value, key=lambda each: sorted(map(repr, each)) if isinstance(each, frozenset) else each)
    except TypeError:
        return sorted(value, key=repr)


_VALUE_ENCODERS: list[tuple[Any, Encoder]] = [
    (date | time, operator.methodcaller("isoformat")),
    (timedelta, _format_duration),
    (Decimal | UUID, str),
    (enum.Enum, operator.attrgetter("value")),
    (Mapping, dict),
    (set | frozenset, _sorted_set),
]


def with_json_keys(mapping: Mapping[Any, object]) -> dict[object, object]:
    """Converts the keys that are dates, UUIDs, enums or Decimals to their JSON form."""
    converted = {key if isinstance(key, SCALARS) else to_json(key): each for key, each in mapping.items()}
    if len(converted) < len(mapping):
        raise ValueError("a dictionary has keys that are equal in JSON")
    return converted


def is_alias(hint: object) -> bool:
    return type(hint).__name__ == "TypeAliasType"


def unwrap(hint: Any, *, annotated: bool = False) -> Any:
    """Returns the type behind a NewType or a `type` statement, and optionally behind Annotated."""
    while True:
        if isinstance(hint, typing.NewType):
            hint = hint.__supertype__
        elif is_alias(hint):
            hint = hint.__value__
        elif annotated and get_origin(hint) is Annotated:
            hint = hint.__origin__
        else:
            return types.NoneType if hint is None else hint


def _parts_of(hint: Any, outer: tuple[object, ...] = ()) -> Iterator[Any]:
    """Yields a type and, recursively, its type arguments."""
    yield (hint := unwrap(hint))
    origin = get_origin(hint)
    if hint not in outer and origin is not Literal:
        for each in get_args(hint)[:1] if origin is Annotated else get_args(hint):
            yield from _parts_of(each, (*outer, hint))


def has_model(hint: Any) -> bool:
    """Whether a type contains a model, enum, date or similar type, for which no JSON value can stand in."""

    def is_model(part: Any) -> bool:
        if _pydantic.is_needed(part) or field_names(part) is not None:
            return True
        return isinstance(part, type) and (part in FROM_TEXT or issubclass(part, enum.Enum))

    return any(map(is_model, _parts_of(hint)))


def has_typed_collection(hint: Any) -> bool:
    """Whether a type contains a set, a tuple, a TypedDict or a dictionary whose keys are not strings."""

    def is_collection(part: Any) -> bool:
        origin = get_origin(part) or part
        if origin in DICTS:
            return any(unwrap(key, annotated=True) not in (str, Any) for key in get_args(part)[:1])
        return origin in (set, frozenset, tuple) or is_typed_dict(origin) or is_named_tuple(origin)

    return any(map(is_collection, _parts_of(hint)))


def is_typed_dict(kind: object) -> bool:
    # `typing.is_typeddict` does not recognize the TypedDict of typing_extensions, which Pydantic requires.
    return isinstance(kind, type) and hasattr(kind, "__required_keys__")


def is_named_tuple(kind: object) -> bool:
    return isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields")


def outermost_check(hint: Any) -> Callable[[object], bool]:
    """Checks JSON values against the outermost type of an annotation. Types that JSON lacks are not checked."""
    hint = unwrap(hint, annotated=True)
    origin = get_origin(hint) or hint
    if origin in UNIONS:
        members = list(map(outermost_check, get_args(hint)))
        return lambda value: any(fits(value) for fits in members)
    if origin is Literal:
        choices = get_args(hint)
        return lambda value: any(value == each and type(value) is type(each) for each in choices)
    if origin not in (*SCALARS, list, dict):
        return lambda _: True
    # Canonical JSON writes 1.0 as 1.
    forms = (float, int) if origin is float else (origin,)
    return lambda value: type(value) in forms


def type_arguments(hint: Any, variables: Mapping[object, Any]) -> dict[object, Any]:
    """Returns the values of the type variables of a class and its bases."""
    origin = get_origin(hint) or hint
    arguments = [variables.get(each, each) if isinstance(each, TypeVar) else each for each in get_args(hint)]
    own = dict(zip(getattr(origin, "__parameters__", ()), arguments, strict=False))
    inherited: dict[object, Any] = {}
    for base in vars(origin).get("__orig_bases__", origin.__bases__):
        if isinstance(get_origin(base) or base, type) and base is not object:
            inherited |= type_arguments(base, own)
    return inherited | own


def name_of(hint: Any) -> str:
    return hint.__name__ if isinstance(hint, type) else inspect.formatannotation(hint)


def is_required(field: dataclasses.Field[Any]) -> bool:
    return field.init and field.default is dataclasses.MISSING and field.default_factory is dataclasses.MISSING


def ignored_fields(model: object, given: Iterable[str]) -> set[str]:
    """Returns the names in `given` that the conversion to a dataclass or Pydantic model has not read."""
    return set(given).difference(_pydantic.input_names(model) or field_names(type(model)) or ())


cached_field_types = functools.lru_cache(1024)(field_types)
cached_typed_dict_fields = functools.lru_cache(1024)(typed_dict_fields)
cached_named_tuple_types = functools.lru_cache(1024)(named_tuple_types)
