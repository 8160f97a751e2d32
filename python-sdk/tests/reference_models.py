"""The conversion that inspects the annotation of every value. `test_converters.py` compares the SDK with it."""

import dataclasses
import enum
import inspect
import json
import re
import types
from collections.abc import Iterator, Mapping
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Annotated, Any, Literal, TypeVar, get_args, get_origin
from uuid import UUID

from trunkline import _exact_numbers, _pydantic
from trunkline._errors import TrunklineError, warn_once
from trunkline._mismatch import AmbiguityError, MismatchError
from trunkline._models import (
    DICTS,
    FROM_TEXT,
    LISTS,
    SCALARS,
    UNIONS,
    _format_duration,
    cached_field_types,
    cached_named_tuple_types,
    cached_typed_dict_fields,
    field_names,
    is_named_tuple,
    is_required,
    is_typed_dict,
    type_arguments,
    unwrap,
)

_IGNORED = object()
_LONG_NUMBER = re.compile(rb"[\d.]{17}|[eE][-+]?\d{3}")


def read(body: bytes, kind: Any) -> Any:
    """Stands for `Message.json`."""
    rounded = {}

    def parse_float(literal: str) -> float:
        number = float(literal)
        if repr(number) != literal and Decimal(repr(number)) != Decimal(literal):
            rounded[id(number)] = (number, literal)
        return number

    try:
        value = json.loads(body or b"null", parse_float=parse_float if _LONG_NUMBER.search(body) else None)
    except (ValueError, ArithmeticError, RecursionError) as error:
        raise TrunklineError("BODY_INVALID", f"the body is not JSON: {error}") from None
    try:
        return _exact_numbers.converting(rounded, lambda: from_json(value, kind))
    except (MismatchError, RecursionError) as error:
        raise TrunklineError("BODY_INVALID", f"the body is invalid: {error}") from error.__cause__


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


def fits_outermost(value: object, hint: Any) -> bool:
    """Checks a JSON value against the outermost type of an annotation. Types that JSON lacks are not checked."""
    hint = unwrap(hint, annotated=True)
    origin = get_origin(hint) or hint
    if origin in UNIONS:
        return any(fits_outermost(value, each) for each in get_args(hint))
    if origin is Literal:
        return any(value == each and type(value) is type(each) for each in get_args(hint))
    # Canonical JSON writes 1.0 as 1.
    return origin not in (*SCALARS, list, dict) or type(value) is origin or (origin is float and type(value) is int)


def from_json(value: Any, hint: Any, variables: Mapping[object, Any] = types.MappingProxyType({})) -> Any:
    """Builds an instance of `hint`. Raises MismatchError, or TypeError for a type that cannot be built from JSON.

    `variables` has the type arguments of the enclosing generic dataclass.
    """
    hint = unwrap(variables.get(hint, Any) if isinstance(hint, TypeVar) else hint)
    origin, parts = get_origin(hint) or hint, get_args(hint)
    if hint is Any or hint is object:
        return value
    if origin in SCALARS or origin is Literal:
        return _from_scalar(value, hint)
    if _pydantic.is_needed(hint):
        return _pydantic.validate(value, hint)
    if origin is Annotated:
        return from_json(value, parts[0], variables)
    if origin in UNIONS:
        return _from_union(value, hint, variables)
    if origin in (*LISTS, tuple, set, frozenset):
        return _from_list(value, hint, variables)
    if origin in DICTS:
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
        if hint in FROM_TEXT:
            _expect(isinstance(value, str) or (hint is Decimal and type(value) in (int, float)), hint)
            return FROM_TEXT[hint](str(_exact_numbers.as_strings(value)))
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
    return items if origin in LISTS else origin(items)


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
