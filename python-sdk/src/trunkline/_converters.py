"""Builds typed values from JSON values, with one converter for each type.

A converter inspects its annotation once. It raises MismatchError, or TypeError for a type that cannot be built from
JSON. The fields of a class are resolved for its first value, when forward references exist, which also ends recursion.
"""

import contextlib
import dataclasses
import enum
import functools
import inspect
import json
import types
from collections.abc import Callable, Hashable, Mapping
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, TypeAlias, TypeVar, get_args, get_origin

from . import _exact_numbers, _models, _pydantic
from ._best_fit import best_fit
from ._errors import warn_once
from ._mismatch import AmbiguityError, MismatchError
from ._models import DICTS, FROM_TEXT, LISTS, SCALARS, UNIONS, is_typed_dict, name_of, type_arguments, unwrap

T = TypeVar("T")
Convert: TypeAlias = Callable[[Any], Any]
# The type arguments of the enclosing generic class.
Variables: TypeAlias = Mapping[object, Any]

# Most types in one cache.
MAX_TYPES = 4096
_NO_VARIABLES: Variables = types.MappingProxyType({})


class Converter(NamedTuple):
    convert: Convert
    # A value of exactly this type is its own result, so a container can omit the call.
    unchanged: type | None = None
    # The types of the values that can fit, or nothing if any can.
    forms: tuple[type, ...] = ()
    # Tells without an exception that a value in one of the `forms` does not fit. False proves nothing.
    refuses: Callable[[Any], bool] | None = None


def from_json(value: Any, hint: Any) -> Any:
    return _converter(hint, _NO_VARIABLES).convert(value)


def warn_if_unconverted(value: object, hint: Any, place: str) -> None:
    if not _is_already(value, functools.partial(from_json, hint=hint)):
        warn_once(
            f"{place} is passed unconverted, and is not a {name_of(hint)}: "
            "declare it as a field of a dataclass or a Pydantic model to convert and check it"
        )


def text_reader(hint: Any) -> Callable[[bytes], list[object]] | None:
    """Returns `_pydantic.text_reader` for a type that Pydantic reads as a whole with the result of `from_json`."""
    return _text_reader(hint, _NO_VARIABLES) if _pydantic.is_loaded() else None


def _key(hint: Any) -> Hashable:
    """Equal annotations can differ in the order of a union's members, and in how an error message writes them."""
    if isinstance(hint, type):
        return hint
    return (type(hint), hint, *[each if type(each) is type else _key(each) for each in getattr(hint, "__args__", ())])


def _cached(build: Callable[[Any, Variables], T]) -> Callable[[Any, Variables], T]:
    cache: dict[Hashable, T] = {}

    def get(hint: Any, variables: Variables) -> T:
        arguments = tuple((name, _key(each)) for name, each in variables.items()) if variables else None
        key = (_key(hint), arguments, _pydantic.is_loaded())
        try:
            return cache[key]
        except (KeyError, TypeError):
            pass
        if len(cache) >= MAX_TYPES:
            cache.clear()
        built = build(hint, variables)
        # `Annotated` can have items without a hash.
        with contextlib.suppress(TypeError):
            cache[key] = built
        return built

    return get


@_cached
def _text_reader(hint: Any, _: Variables) -> Callable[[bytes], list[object]] | None:
    return _pydantic.text_reader(hint) if _holds_only_models(hint) else None


def _holds_only_models(hint: Any) -> bool:
    origin, parts = get_origin(hint), get_args(hint)
    if origin in UNIONS:
        parts = tuple(each for each in parts if each is not types.NoneType)
    elif origin is dict and parts[:1] == (str,):
        parts = parts[1:]
    elif origin is not list:
        return _pydantic.is_needed(hint)
    return len(parts) == 1 and _holds_only_models(parts[0])


@_cached
def _converter(hint: Any, variables: Variables) -> Converter:
    target = variables.get(hint, Any) if isinstance(hint, TypeVar) else hint
    if isinstance(target, type) or (target is hint and not _models.is_alias(hint)):
        return _build(target, variables)
    # An alias or a type variable can refer to itself.
    resolve = functools.cache(lambda: _build(target, variables).convert)
    return Converter(lambda value: resolve()(value))


def _build(hint: Any, variables: Variables) -> Converter:
    hint = unwrap(hint)
    origin = get_origin(hint) or hint
    if hint is Any or hint is object:
        return Converter(_same)
    if origin is Literal:
        return _literal(hint)
    if origin in SCALARS:
        return _scalar(hint)
    if _pydantic.is_needed(hint):
        return Converter(lambda value: _pydantic.validate(value, hint))
    if origin is Annotated:
        return _converter(get_args(hint)[0], variables)
    if origin in UNIONS:
        return _union(hint, variables)
    if origin in (*LISTS, tuple, set, frozenset):
        return _list(hint, variables)
    if origin in DICTS:
        return _dictionary(hint, variables)
    if isinstance(origin, type) and dataclasses.is_dataclass(origin):
        return _dataclass(origin, type_arguments(hint, variables))
    if is_typed_dict(origin):
        return _typed_dict(origin, type_arguments(hint, variables))
    if _models.is_named_tuple(origin):
        return _named_tuple(origin, type_arguments(hint, variables))
    return _simple(hint)


def _same(value: object) -> object:
    return value


def _mismatch(hint: Any) -> MismatchError:
    return MismatchError(f"must be of type {name_of(hint)}")


def _scalar(kind: type) -> Converter:
    def convert(value: Any) -> object:
        if type(value) is kind:
            return value
        # JSON has one kind of number, so a sender may write 1.0 as 1 or the other way round.
        if kind is int and type(value) is float and value.is_integer():
            return int(value)
        if kind is float and type(value) is int:
            return float(value) if abs(value) <= 2**53 else value
        raise _mismatch(kind)

    return Converter(convert, kind, (int, float) if kind in (int, float) else (kind,))


def _literal(hint: Any) -> Converter:
    choices = [(each.value if isinstance(each, enum.Enum) else each, each) for each in get_args(hint)]

    plains = [plain for plain, _ in choices]

    def convert(value: object) -> object:
        for plain, each in choices:
            if value == plain and type(value) is type(plain):
                return each
        raise _mismatch(hint)

    return Converter(convert, None, tuple(map(type, plains)), lambda value: value not in plains)


def _simple(hint: Any) -> Converter:
    """Converts an enum, or a type that travels as text."""
    is_enum = isinstance(hint, type) and issubclass(hint, enum.Enum)
    parse: Convert | None = hint if is_enum else FROM_TEXT.get(hint) if isinstance(hint, type) else None

    def convert(value: object) -> object:
        if parse is None:
            raise TypeError(f"{inspect.formatannotation(hint)} cannot be built from JSON")
        try:
            if is_enum or isinstance(value, str):
                return parse(value)
            if hint is Decimal and type(value) in (int, float):
                return parse(str(_exact_numbers.as_strings(value)))
        except (ValueError, ArithmeticError):
            pass
        raise _mismatch(hint)

    return Converter(convert)


def _list(hint: Any, variables: Variables) -> Converter:
    origin, parts = get_origin(hint) or hint, get_args(hint) or (Any, ...)
    if origin is tuple and parts[-1] is not ...:
        converters = [_converter(each, variables) for each in parts]
        return Converter(lambda value: tuple(_positions(value, converters, len(parts), hint)), None, (list,))
    convert_item, unchanged, _, _ = _converter(parts[0], variables)
    collect = None if origin in LISTS else origin

    def convert(value: object) -> object:
        if not isinstance(value, list):
            raise _mismatch(hint)
        items: list[object] = []
        try:
            for each in value:
                items.append(each if type(each) is unchanged else convert_item(each))
        except MismatchError as error:
            raise error.within(len(items)) from None
        return items if collect is None else collect(items)

    return Converter(convert, None, (list,))


def _positions(value: object, converters: list[Converter], required: int, hint: Any) -> list[object]:
    if not (isinstance(value, list) and required <= len(value) <= len(converters)):
        raise _mismatch(hint)
    items: list[object] = []
    try:
        for each, (convert, unchanged, _, _) in zip(value, converters, strict=False):
            items.append(each if type(each) is unchanged else convert(each))
    except MismatchError as error:
        raise error.within(len(items)) from None
    return items


def _named_tuple(kind: Any, variables: Variables) -> Converter:
    positions = functools.cache(
        lambda: [_converter(each, variables) for each in _models.cached_named_tuple_types(kind)]
    )
    required = len(kind._fields) - len(kind._field_defaults)
    return Converter(lambda value: kind(*_positions(value, positions(), required, kind)), None, (list,))


def _dictionary(hint: Any, variables: Variables) -> Converter:
    key, item = get_args(hint) or (Any, Any)
    convert_key = None if key is str or key is Any else _key_converter(key)
    convert_item, unchanged, _, _ = _converter(item, variables)

    def convert(value: object) -> object:
        if not isinstance(value, dict):
            raise _mismatch(hint)
        result = {}
        try:
            for name, each in value.items():
                converted = name if convert_key is None else convert_key(name)
                result[converted] = each if type(each) is unchanged else convert_item(each)
        except MismatchError as error:
            raise error.within(name) from None
        return result

    return Converter(convert, None, (dict,))


def _key_converter(hint: Any) -> Convert:
    """JSON has only string keys, so `json` writes the key 1 as "1"."""
    convert_key = _converter(hint, _NO_VARIABLES).convert

    def convert(name: str) -> object:
        if hint is int and name.isascii() and name.isdigit() and name[0] != "0" and len(name) <= 20:
            return int(name)
        try:
            return convert_key(name)
        except MismatchError as error:
            try:
                return convert_key(json.loads(name))
            except ValueError:
                raise error from None

    return convert


def _dataclass(kind: Any, variables: Variables) -> Converter:
    """Ignores unknown fields, so that senders can add fields."""
    required = dict.fromkeys(each.name for each in dataclasses.fields(kind) if _models.is_required(each)).keys()
    computed = [each.name for each in dataclasses.fields(kind) if not each.init]

    @functools.cache
    def fields() -> list[tuple[str, Convert, type | None]]:
        hints = _models.cached_field_types(kind)
        return [(name, *_converter(hint, variables)[:2]) for name, hint in hints.items()]

    @functools.cache
    def tags() -> list[tuple[str, Callable[[Any], bool]]]:
        """Returns the Literal fields that precede every field whose conversion could warn or raise another error."""
        found = []
        for name, hint in _models.cached_field_types(kind).items():
            converter = _converter(hint, variables)
            if get_origin(hint) is Literal and converter.refuses is not None:
                found.append((name, converter.refuses))
            elif converter.unchanged is None:
                break
        return found

    def refuses(value: dict[str, object]) -> bool:
        for name, refuses_tag in tags():
            if name in value and refuses_tag(value[name]):
                return True
        return not required <= value.keys()

    def convert(value: object) -> object:
        if not isinstance(value, dict):
            raise _mismatch(kind)
        declared = fields()
        if not required <= value.keys():
            raise MismatchError("is missing", (next(name for name in required if name not in value),))
        arguments = {}
        try:
            for name, convert_field, unchanged in declared:
                if name in value:
                    each = value[name]
                    arguments[name] = each if type(each) is unchanged else convert_field(each)
        except MismatchError as error:
            raise error.within(name) from None
        try:
            result = kind(**arguments)
        except ValueError as error:
            raise MismatchError(str(error)) from error
        # A field without `init` belongs to the class, so a sender must not be able to set it.
        for name in computed:
            if name in value and not _is_sent_as(getattr(result, name, None), value[name]):
                warn_once(f"the received value of {kind.__qualname__}.{name} is ignored, because it has init=False")
        return result

    return Converter(convert, None, (dict,), refuses)


def _is_sent_as(value: object, received: object) -> bool:
    try:
        return bool(json.loads(json.dumps(value, default=_models.to_json)) == received)
    except (ValueError, TypeError):
        return False


def _typed_dict(kind: Any, variables: Variables) -> Converter:
    """Returns the dictionary unchanged, and warns of the keys that do not have their declared type."""

    @functools.cache
    def keys() -> list[tuple[str, Convert, type | None, bool, str]]:
        return [
            (
                name,
                *_converter(hint, variables)[:2],
                is_required,
                f"the key {name!r} of {kind.__qualname__} is missing or not of type {name_of(hint)}, and is passed "
                "unconverted: use a dataclass or a Pydantic model to convert and check it",
            )
            for name, (hint, is_required) in _models.cached_typed_dict_fields(kind).items()
        ]

    def convert(value: object) -> object:
        if not isinstance(value, dict):
            raise _mismatch(kind)
        for name, convert_key, unchanged, is_required, warning in keys():
            if name not in value:
                if is_required:
                    warn_once(warning)
            # NaN is not equal to itself, and so counts as converted.
            elif not (each == each if type(each := value[name]) is unchanged else _is_already(each, convert_key)):
                warn_once(warning)
        return dict(value)

    return Converter(convert, None, (dict,))


def _is_already(value: object, convert: Convert) -> bool:
    try:
        return bool(convert(value) == value)
    except Exception:
        # The check is only advice, so not even a failing validator may refuse the value.
        return False


def _union(hint: Any, variables: Variables) -> Converter:
    members = list(get_args(hint))
    # A TypedDict takes every dictionary, so the first of several would warn of a value that fits another.
    if sum(map(is_typed_dict, members)) > 1:
        members = [dict if is_typed_dict(each) else each for each in members]
    converters = [(each, _converter(each, variables)) for each in members]
    is_optional = types.NoneType in members

    def find_candidates(form: type) -> list[tuple[Any, Converter]]:
        # An exact match comes first, so that `float | int` keeps an integer.
        ordered = sorted(converters, key=lambda each: each[0] is not form or form is str)
        return [(member, each) for member, each in ordered if not each.forms or issubclass(form, each.forms)]

    candidates: Callable[[type], list[tuple[Any, Converter]]] = functools.cache(find_candidates)

    def convert(value: object) -> object:
        if value is None and is_optional:
            return None
        # The members that have failed, each with its error, or with its converter if it has not been called.
        failures: list[MismatchError | Convert] = []
        fits: list[tuple[Any, object]] = []
        tried = candidates(type(value))
        is_choice = len(tried) > 1
        for member, (convert_member, _, _, refuses) in tried:
            if is_choice and refuses is not None and refuses(value):
                failures.append(convert_member)
                continue
            try:
                result = convert_member(value)
            except AmbiguityError:
                raise
            except MismatchError as error:
                failures.append(error)
            except TypeError:
                if not fits:
                    raise
            else:
                is_unchanged = type(result) is type(value) and result == value
                if not fits and (is_unchanged or not is_choice):
                    return result
                # A type such as `str` in `date | str` only takes what the earlier members refuse.
                if not is_unchanged and (not fits or all(result != other for _, other in fits)):
                    fits.append((member, result))
        if not fits:
            raise _located_failure(value, failures) or _mismatch(hint)
        return fits[0][1] if len(fits) == 1 else best_fit(value, fits)

    # A float can be NaN, which never counts as unchanged.
    return Converter(convert, members[0] if members[0] in (str, int, bool) else None)


def _located_failure(value: object, failures: list[MismatchError | Convert]) -> MismatchError | None:
    """Returns the first failure that names a part of the value."""
    for failure in failures:
        try:
            if isinstance(failure, MismatchError):
                raise failure
            failure(value)
        except MismatchError as error:
            if error.path:
                return error
    return None
