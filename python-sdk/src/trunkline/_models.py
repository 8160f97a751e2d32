"""Converts between JSON values and dataclasses, Pydantic models, dates and other typed values."""

import dataclasses
import enum
import functools
import inspect
import json
import re
import types
import typing
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, MutableMapping, MutableSequence, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Annotated, Any, Literal, TypeVar, Union, get_args, get_origin
from uuid import UUID

from . import _exact_numbers, _pydantic
from ._annotations import field_types, named_tuple_types, typed_dict_fields
from ._errors import warn_once
from ._mismatch import AmbiguityError, MismatchError

_SCALARS = (str, int, float, bool, types.NoneType)
_LISTS = (list, Sequence, MutableSequence, Collection, Iterable)
_DICTS = (dict, Mapping, MutableMapping)
_IGNORED = object()
_UNIONS = (Union, types.UnionType)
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


_FROM_TEXT: dict[object, Callable[[str], object]] = {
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
    if origin in _UNIONS:
        members = [field_names(each) for each in get_args(kind) if each is not types.NoneType]
        return None if None in members else {name for names in members for name in names or ()}
    if isinstance(origin, type) and dataclasses.is_dataclass(origin):
        return [each.name for each in dataclasses.fields(origin)]
    return origin.model_fields.keys() if _pydantic.is_model(origin) else None


def is_union(hint: Any) -> bool:
    return get_origin(unwrap(hint, annotated=True)) in _UNIONS


def to_json(value: object) -> object:
    """Returns the JSON form of a value that `json` cannot encode. The result may contain further such values."""
    kind: Any = type(value)
    if _pydantic.is_model(kind):
        return _pydantic.dump(value)
    # A nested Response or Publication is a mistake, because its metadata would become part of the body.
    if dataclasses.is_dataclass(kind) and not kind.__module__.startswith("trunkline."):
        return {each.name: getattr(value, each.name) for each in dataclasses.fields(kind)}
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, timedelta):
        return _format_duration(value)
    if isinstance(value, Decimal | UUID):
        return str(value)
    if isinstance(value, enum.Enum):
        return value.value
    if isinstance(value, Mapping):
        return dict(value)
    if isinstance(value, set | frozenset):
        # Equal sets must give equal params.
        try:
            return sorted(value, key=lambda each: sorted(map(repr, each)) if isinstance(each, frozenset) else each)
        except TypeError:
            return sorted(value, key=repr)
    raise ValueError(f"{kind.__name__} is not a JSON type")


def with_json_keys(mapping: Mapping[Any, object]) -> dict[object, object]:
    """Converts the keys that are dates, UUIDs, enums or Decimals to their JSON form."""
    converted = {key if isinstance(key, _SCALARS) else to_json(key): each for key, each in mapping.items()}
    if len(converted) < len(mapping):
        raise ValueError("a dictionary has keys that are equal in JSON")
    return converted


def unwrap(hint: Any, *, annotated: bool = False) -> Any:
    """Returns the type behind a NewType or a `type` statement, and optionally behind Annotated."""
    while True:
        if isinstance(hint, typing.NewType):
            hint = hint.__supertype__
        elif type(hint).__name__ == "TypeAliasType":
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
        return isinstance(part, type) and (part in _FROM_TEXT or issubclass(part, enum.Enum))

    return any(map(is_model, _parts_of(hint)))


def has_typed_collection(hint: Any) -> bool:
    """Whether a type contains a set, a tuple, a TypedDict or a dictionary whose keys are not strings."""

    def is_collection(part: Any) -> bool:
        origin = get_origin(part) or part
        if origin in _DICTS:
            return any(unwrap(key, annotated=True) not in (str, Any) for key in get_args(part)[:1])
        return origin in (set, frozenset, tuple) or is_typed_dict(origin) or is_named_tuple(origin)

    return any(map(is_collection, _parts_of(hint)))


def is_typed_dict(kind: object) -> bool:
    # `typing.is_typeddict` does not recognize the TypedDict of typing_extensions, which Pydantic requires.
    return isinstance(kind, type) and hasattr(kind, "__required_keys__")


def is_named_tuple(kind: object) -> bool:
    return isinstance(kind, type) and issubclass(kind, tuple) and hasattr(kind, "_fields")


def fits_outermost(value: object, hint: Any) -> bool:
    """Checks a JSON value against the outermost type of an annotation. Types that JSON lacks are not checked."""
    hint = unwrap(hint, annotated=True)
    origin = get_origin(hint) or hint
    if origin in _UNIONS:
        return any(fits_outermost(value, each) for each in get_args(hint))
    if origin is Literal:
        return any(value == each and type(value) is type(each) for each in get_args(hint))
    # Canonical JSON writes 1.0 as 1.
    return origin not in (*_SCALARS, list, dict) or type(value) is origin or (origin is float and type(value) is int)


def from_json(value: Any, hint: Any, variables: Mapping[object, Any] = types.MappingProxyType({})) -> Any:
    """Builds an instance of `hint`. Raises MismatchError, or TypeError for a type that cannot be built from JSON.

    `variables` has the type arguments of the enclosing generic dataclass.
    """
    hint = unwrap(variables.get(hint, Any) if isinstance(hint, TypeVar) else hint)
    origin, parts = get_origin(hint) or hint, get_args(hint)
    if hint is Any or hint is object:
        return value
    if origin in _SCALARS or origin is Literal:
        return _from_scalar(value, hint)
    if _pydantic.is_needed(hint):
        return _pydantic.validate(value, hint)
    if origin is Annotated:
        return from_json(value, parts[0], variables)
    if origin in _UNIONS:
        return _from_union(value, hint, variables)
    if origin in (*_LISTS, tuple, set, frozenset):
        return _from_list(value, hint, variables)
    if origin in _DICTS:
        _expect(isinstance(value, dict), hint)
        key, item = parts or (Any, Any)
        return {_from_key(name, key): _within(name, each, item, variables) for name, each in value.items()}
    if isinstance(origin, type) and dataclasses.is_dataclass(origin):
        return _from_object(value, origin, type_arguments(hint, variables))
    if is_typed_dict(origin):
        return _from_typed_dict(value, origin, type_arguments(hint, variables))
    if is_named_tuple(origin):
        return _from_named_tuple(value, origin, type_arguments(hint, variables))
    return _from_simple(value, hint)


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


def _expect(condition: bool, hint: Any) -> None:
    if not condition:
        raise _mismatch(hint)


def _mismatch(hint: Any) -> MismatchError:
    return MismatchError(f"must be of type {_name_of(hint)}")


def _name_of(hint: Any) -> str:
    return hint.__name__ if isinstance(hint, type) else inspect.formatannotation(hint)


def _within(name: object, value: object, hint: Any, variables: Mapping[object, Any]) -> Any:
    try:
        return from_json(value, hint, variables)
    except MismatchError as error:
        raise error.within(name) from None


def _from_scalar(value: Any, hint: Any) -> object:
    if get_origin(hint) is Literal:
        for each in get_args(hint):
            plain = each.value if isinstance(each, enum.Enum) else each
            if value == plain and type(value) is type(plain):
                return each
        raise _mismatch(hint)
    # JSON has one kind of number, so a sender may write 1.0 as 1 or the other way round.
    if hint is int and type(value) is float and value.is_integer():
        return int(value)
    if hint is float and type(value) is int and abs(value) <= 2**53:
        return float(value)
    _expect(fits_outermost(value, hint), hint)
    return value


def _from_simple(value: object, hint: Any) -> object:
    try:
        if isinstance(hint, type) and issubclass(hint, enum.Enum):
            return hint(value)
        if hint in _FROM_TEXT:
            _expect(isinstance(value, str) or (hint is Decimal and type(value) in (int, float)), hint)
            return _FROM_TEXT[hint](str(_exact_numbers.as_strings(value)))
    except (ValueError, ArithmeticError):
        raise _mismatch(hint) from None
    raise TypeError(f"{inspect.formatannotation(hint)} cannot be built from JSON")


def _from_key(name: str, hint: Any) -> Any:
    """JSON has only string keys, so `json` writes the key 1 as "1"."""
    try:
        return _within(name, name, hint, {})
    except MismatchError as error:
        try:
            return from_json(json.loads(name), hint)
        except ValueError:
            raise error from None


def _from_union(value: object, hint: Any, variables: Mapping[object, Any]) -> object:
    failures = []
    fits: list[tuple[Any, object]] = []
    members = [each for each in get_args(hint) if value is None or each is not types.NoneType]
    # A TypedDict takes every dictionary, so the first of several would warn of a value that fits another.
    if sum(map(is_typed_dict, members)) > 1:
        members = [dict if is_typed_dict(each) else each for each in members]
    # An exact match comes first, so that `float | int` keeps an integer.
    for each in sorted(members, key=lambda each: each is not type(value) or each is str):
        try:
            result = from_json(value, each, variables)
        except AmbiguityError:
            raise
        except MismatchError as error:
            failures.append(error)
        except TypeError:
            if not fits:
                raise
        else:
            is_unchanged = type(result) is type(value) and result == value
            if is_unchanged and not fits:
                return result
            # A type such as `str` in `date | str` only takes what the earlier members refuse.
            if not is_unchanged and all(result != other for _, other in fits):
                fits.append((each, result))
    if not fits:
        raise next((each for each in failures if each.path), _mismatch(hint))
    return fits[0][1] if len(fits) == 1 else _best_fit(value, fits)


def _best_fit(value: object, fits: list[tuple[Any, object]]) -> object:
    """Lets Pydantic choose. Without it, a member wins only if it keeps all that the others keep, and more."""
    for chosen in _pydantic.choose(value, [member for member, _ in fits]):
        return next((result for _, result in fits if result == chosen and type(result) is type(chosen)), chosen)
    dropped = [set(_dropped(value, result, ())) for _, result in fits]
    for own, (_, result) in zip(dropped, fits, strict=True):
        if all(own is other or own < other for other in dropped):
            return result
    names = " and ".join(_name_of(member) for member, _ in fits)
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


def _from_list(value: Any, hint: Any, variables: Mapping[object, Any]) -> object:
    origin, parts = get_origin(hint) or hint, get_args(hint) or (Any, ...)
    is_fixed = origin is tuple and parts[-1] is not ...
    _expect(isinstance(value, list) and (not is_fixed or len(value) == len(parts)), hint)
    items = [_within(index, each, parts[index if is_fixed else 0], variables) for index, each in enumerate(value)]
    return items if origin in _LISTS else origin(items)


def is_required(field: dataclasses.Field[Any]) -> bool:
    return field.init and field.default is dataclasses.MISSING and field.default_factory is dataclasses.MISSING


def _from_object(value: Any, kind: Any, variables: Mapping[object, Any]) -> object:
    """Ignores unknown fields, so that senders can add fields."""
    _expect(isinstance(value, dict), kind)
    hints = cached_field_types(kind)
    for each in dataclasses.fields(kind):
        if each.name not in value and is_required(each):
            raise MismatchError("is missing", (each.name,))
    fields = {name: _within(name, value[name], hint, variables) for name, hint in hints.items() if name in value}
    try:
        result = kind(**fields)
    except ValueError as error:
        raise MismatchError(str(error)) from error
    # A field without `init` belongs to the class, so a sender must not be able to set it.
    for each in dataclasses.fields(kind):
        if not each.init and each.name in value and not _is_sent_as(getattr(result, each.name, None), value[each.name]):
            warn_once(f"the received value of {kind.__qualname__}.{each.name} is ignored, because it has init=False")
    return result


def _is_sent_as(value: object, received: object) -> bool:
    try:
        return bool(json.loads(json.dumps(value, default=to_json)) == received)
    except (ValueError, TypeError):
        return False


def _from_named_tuple(value: Any, kind: Any, variables: Mapping[object, Any]) -> object:
    hints = cached_named_tuple_types(kind)
    _expect(isinstance(value, list) and len(hints) - len(kind._field_defaults) <= len(value) <= len(hints), kind)
    return kind(*(_within(index, each, hints[index], variables) for index, each in enumerate(value)))


def _from_typed_dict(value: Any, kind: Any, variables: Mapping[object, Any]) -> object:
    """Returns the dictionary unchanged, and warns of the keys that do not have their declared type."""
    _expect(isinstance(value, dict), kind)
    for name, (hint, required) in cached_typed_dict_fields(kind).items():
        if not (_is_already(value[name], hint, variables) if name in value else not required):
            warn_once(
                f"the key {name!r} of {kind.__qualname__} is missing or not of type {_name_of(hint)}, and is passed "
                "unconverted: use a dataclass or a Pydantic model to convert and check it"
            )
    return dict(value)


def _is_already(value: object, hint: Any, variables: Mapping[object, Any]) -> bool:
    try:
        return bool(from_json(value, hint, variables) == value)
    except Exception:
        # The check is only advice, so not even a failing validator may refuse the value.
        return False


def warn_if_unconverted(value: object, hint: Any, place: str) -> None:
    if not _is_already(value, hint, {}):
        warn_once(
            f"{place} is passed unconverted, and is not a {_name_of(hint)}: "
            "declare it as a field of a dataclass or a Pydantic model to convert and check it"
        )


def ignored_fields(model: object, given: Iterable[str]) -> set[str]:
    """Returns the names in `given` that the conversion to a dataclass or Pydantic model has not read."""
    return set(given).difference(_pydantic.input_names(model) or field_names(type(model)) or ())


cached_field_types = functools.lru_cache(1024)(field_types)
cached_typed_dict_fields = functools.lru_cache(1024)(typed_dict_fields)
cached_named_tuple_types = functools.lru_cache(1024)(named_tuple_types)
