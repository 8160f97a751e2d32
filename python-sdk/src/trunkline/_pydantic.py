"""Uses Pydantic, which is optional. It is imported only for a type or a union that needs it."""

import contextlib
import dataclasses
import functools
import importlib
import json
import operator
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Annotated, Any, get_args, get_origin

from . import _exact_numbers
from ._errors import warn_once
from ._mismatch import MismatchError


@functools.cache
def _module() -> Any:
    """Returns Pydantic 2, or `None` if it is not installed."""
    with contextlib.suppress(ImportError):
        if hasattr(module := importlib.import_module("pydantic"), "TypeAdapter"):
            return module
    return None


def _is_from(value: object, *packages: str) -> bool:
    return any(each.__module__.partition(".")[0] in packages for each in type(value).__mro__)


def is_model(kind: object) -> bool:
    return isinstance(kind, type) and hasattr(kind, "__pydantic_validator__")


def is_base_model(kind: type) -> bool:
    """Whether a class is `BaseModel` itself, which stands for any model."""
    return (kind.__module__, kind.__name__) == ("pydantic.main", "BaseModel")


def _fields(kind: object) -> Any:
    return getattr(kind, "__pydantic_fields__", None) or getattr(kind, "model_fields", {})


def _config(kind: object) -> Any:
    return getattr(kind, "model_config", None) or getattr(kind, "__pydantic_config__", {})


@functools.lru_cache(1024)
def sent_fields(kind: Any) -> Mapping[str, tuple[str, Any]]:
    """Returns the key and the type of each field that a model sends, by the field's name."""
    own = {name: each for name, each in _fields(kind).items() if not each.exclude}
    fields = {name: (each.serialization_alias or name, each.annotation) for name, each in own.items()}
    computed = kind.__pydantic_decorators__.computed_fields
    return fields | {name: (each.info.alias or name, each.info.return_type) for name, each in computed.items()}


def declared_fields(kind: Any) -> Iterator[tuple[list[str], Any, bool]]:
    """Yields the name and aliases of each field that a model sends, its type, and whether it is required."""
    if hasattr(kind, "model_rebuild"):
        # A model that has never been instantiated can have unresolved forward references.
        kind.model_rebuild(raise_errors=False, _parent_namespace_depth=0)
    for name, (sent, hint) in sent_fields(kind).items():
        field = _fields(kind).get(name)
        alias = getattr(field, "validation_alias", None)
        read = [each for each in getattr(alias, "choices", [alias]) if isinstance(each, str)]
        yield [name, sent, *read], hint, field is not None and field.is_required()


def allows_extras(kind: Any) -> bool:
    """Whether a model, or a dataclass with a Pydantic configuration, has `extra="allow"`."""
    return bool(_config(kind).get("extra") == "allow")


def sends_other_keys(kind: Any) -> bool:
    return allows_extras(kind) or bool(kind.__pydantic_decorators__.model_serializers)


def core_schema(hint: Any) -> Any:
    return _adapter(hint).core_schema


def input_names(model: object) -> set[str]:
    """Returns the names under which a Pydantic model reads its input, or nothing for another value."""
    kind = type(model)
    names = set(getattr(model, "__pydantic_fields_set__", ()))
    for name, field in _fields(kind).items():
        choices = getattr(field.validation_alias, "choices", [field.validation_alias or name])
        names.update(getattr(each, "path", [each])[0] for each in choices)
    return names


def is_field(default: object) -> bool:
    """Whether a default is Pydantic's `Field(...)`, or a subclass such as FastAPI's `Query(...)`."""
    return _is_from(default, "pydantic") and hasattr(default, "is_required")


def is_dependency(marker: object) -> bool:
    """Whether a default or an item of `Annotated` is FastAPI's `Depends(...)` or `Security(...)`."""
    return _is_from(marker, "fastapi") and hasattr(marker, "dependency")


def is_loaded() -> bool:
    return "pydantic" in sys.modules or "annotated_types" in sys.modules


def is_needed(hint: Any) -> bool:
    if not is_loaded():
        return False
    if get_origin(hint) is Annotated:
        has_constraint = any(_is_from(each, "pydantic", "annotated_types") for each in hint.__metadata__)
        return has_constraint and _module() is not None
    return isinstance(hint, type) and _is_own_type(hint)


@functools.lru_cache(1024)
def _is_own_type(kind: type) -> bool:
    if is_model(kind) or hasattr(kind, "__get_pydantic_core_schema__"):
        return True
    return dataclasses.is_dataclass(kind) and any(is_field(each.default) for each in dataclasses.fields(kind))


@functools.lru_cache(1024)
def _adapter(hint: Any) -> Any:
    return _module().TypeAdapter(hint)


def dump(model: object, *, warnings: bool | str = True) -> object:
    kind: Any = type(model)
    result = _adapter(kind).dump_python(model, mode="json", by_alias=True, warnings=warnings)
    for loss in _losses(kind):
        warn_once(loss)
    return result


def dump_by_declared_types(model: object) -> tuple[object, bool]:
    """Also returns whether Pydantic has applied the type of every field.

    It writes a whole value that lacks its field's type, as after an assignment or `model_construct`.
    """
    try:
        return dump(model, warnings="error"), True
    # Pydantic 2.6 and earlier know only `True` and `False`.
    except (ValueError, TypeError):
        return dump(model), False


@functools.lru_cache(1024)
def _losses(kind: type) -> tuple[str, ...]:
    return tuple(_find_losses(kind, set()))


def _find_losses(hint: Any, seen: set[type]) -> Iterator[str]:
    """Describes the fields of the models in a type that `validate` does not read back from the result of `dump`."""
    for each in get_args(hint):
        yield from _find_losses(each, seen)
    if not is_model(hint) or hint in seen:
        return
    seen.add(hint)
    config = _config(hint)
    serializers = hint.__pydantic_decorators__.field_serializers.values()
    customized = {name for each in serializers for name in each.info.fields}
    for name, field in _fields(hint).items():
        if field.exclude:
            continue
        place, sent = f"the field {hint.__qualname__}.{name}", field.serialization_alias or name
        accepted = list(getattr(field.validation_alias, "choices", [field.validation_alias or name]))
        if config.get("populate_by_name") or config.get("validate_by_name"):
            accepted.append(name)
        if sent not in accepted:
            yield f"{place} is sent as {sent!r}, which its model does not read: use alias= if the receiver shares it"
        has_serializer = name in customized or any(hasattr(each, "when_used") for each in field.metadata)
        if _has_secret(field.annotation) and not has_serializer:
            yield f"{place} is a secret, and is sent as asterisks: add a field_serializer if the receiver needs it"
        yield from _find_losses(field.annotation, seen)


def _has_secret(hint: Any) -> bool:
    return hasattr(hint, "get_secret_value") or any(map(_has_secret, get_args(hint)))


def validate(value: object, hint: Any) -> object:
    try:
        # In strict mode, Pydantic accepts a date as a string only in JSON input.
        result = _adapter(hint).validate_json(json.dumps(value))
    except _module().ValidationError as error:
        first = error.errors()[0]
        raise MismatchError(first["msg"], tuple(first["loc"])) from error
    return _with_exact_decimals(result, value, hint) if _exact_numbers.any_rounded() else result


def text_reader(hint: Any) -> Callable[[bytes], list[object]]:
    """Returns a function that lets Pydantic parse a JSON text, which is 3 to 5 times as fast as `validate`.

    The function returns nothing for a text that is invalid, or that has a number of which a Decimal would lose digits.
    """

    @functools.cache
    def prepare() -> tuple[Callable[[bytes], object], bool]:
        adapter = _adapter(hint)
        # The schema is a placeholder while the type has forward references or `defer_build`.
        return adapter.validate_json, type(adapter.core_schema) is not dict or _may_build_decimal(adapter.core_schema)

    def read(text: bytes) -> list[object]:
        try:
            validate_text, may_build_decimal = prepare()
            return [] if may_build_decimal and _exact_numbers.has_rounded(text) else [validate_text(text)]
        except Exception:
            # `validate` reports the failure, so that an error does not depend on the route.
            return []

    return read


def _may_build_decimal(schema: object) -> bool:
    """Whether a core schema has a Decimal, or runs application code that could build one."""
    if isinstance(schema, dict):
        kind = schema.get("type")
        if isinstance(kind, str) and (
            kind.startswith(("decimal", "function-")) or schema.get("post_init") or schema.get("custom_init")
        ):
            return True
        schema = list(schema.values())
    return isinstance(schema, list | tuple) and any(map(_may_build_decimal, schema))


def _with_exact_decimals(result: object, value: object, hint: Any) -> object:
    """Pydantic reads every JSON number as a float, so only a string keeps the digits of a Decimal."""
    kinds = list(_leaf_types(result))
    if Decimal not in kinds:
        return result
    with contextlib.suppress(_module().ValidationError):
        exact = _adapter(hint).validate_json(json.dumps(_exact_numbers.as_strings(value)))
        if list(_leaf_types(exact)) == kinds:
            return exact
    warn_once(f"a Decimal in {hint} may have been rounded to a float: send such a number as a string")
    return result


def _leaf_types(value: object) -> Iterator[type]:
    if dataclasses.is_dataclass(value):
        value = [getattr(value, each.name, None) for each in dataclasses.fields(value)]
    elif is_model(type(value)):
        value = vars(value)
    if isinstance(value, Mapping | list | tuple | set | frozenset):
        for each in value.values() if isinstance(value, Mapping) else value:
            yield from _leaf_types(each)
    else:
        yield type(value)


def choose(value: object, members: Sequence[Any]) -> list[object]:
    """Returns Pydantic's reading of a value as a union, or nothing if it is not installed or cannot read the value."""
    if _module() is not None:
        # Pydantic cannot resolve every annotation, and its errors for that have no common base class.
        with contextlib.suppress(Exception):
            return [validate(value, functools.reduce(operator.or_, members))]
    return []
