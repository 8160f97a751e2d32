"""Resolves annotations one by one, so that a name that exists only for type checkers does not affect the others."""

import collections.abc
import contextlib
import dataclasses
import datetime
import decimal
import functools
import inspect
import sys
import types
import typing
import uuid
from collections.abc import Callable, Mapping
from typing import Annotated, Any

from ._errors import log

# Linters move these imports under TYPE_CHECKING.
_USUAL_NAMES = {
    **{name: getattr(module, name) for module in (typing, collections.abc) for name in module.__all__},
    **{each.__name__: each for each in (decimal.Decimal, uuid.UUID)},
    **{name: getattr(datetime, name) for name in ("datetime", "date", "time", "timedelta")},
}


@dataclasses.dataclass(frozen=True)
class Unresolved:
    """Marks the `Any` that stands for an annotation which cannot be resolved."""

    place: str
    error: str


def signature_of(function: Callable[..., object], *, follow_wrapped: bool) -> inspect.Signature:
    if sys.version_info >= (3, 14):
        import annotationlib

        return inspect.signature(
            function, follow_wrapped=follow_wrapped, annotation_format=annotationlib.Format.FORWARDREF
        )
    return inspect.signature(function, follow_wrapped=follow_wrapped)


def _own_annotations(kind: type) -> dict[str, Any]:
    if sys.version_info >= (3, 14):
        import annotationlib

        return annotationlib.get_annotations(kind, format=annotationlib.Format.FORWARDREF)
    return inspect.get_annotations(kind)


def resolve(annotation: object, names: Mapping[str, object], place: str, *, warns: bool = True) -> Any:
    holder = types.SimpleNamespace(__annotations__={"value": annotation})
    sdk = sys.modules["trunkline"]
    usual = {**_USUAL_NAMES, "trunkline": sdk, "ProvidedTable": sdk.ProvidedTable}
    try:
        # Separate locals keep `typing` from reusing what the same name meant in another module.
        return typing.get_type_hints(holder, {**usual, **names}, {}, include_extras=True)["value"]
    except Exception as error:
        if warns:
            log.warning("%s is not checked or converted, because its type cannot be resolved: %s", place, error)
        return Annotated[Any, Unresolved(place, str(error))]


def underlying(function: Any) -> Any:
    """Returns the function whose annotations describe a partial function, a wrapper or a callable object."""
    function = inspect.unwrap(function)
    if isinstance(function, functools.partial):
        return underlying(function.func)
    if inspect.isroutine(function):
        return function
    return inspect.unwrap(function.__init__ if inspect.isclass(function) else type(function).__call__)


def bound_keywords(function: Any) -> set[str]:
    """Returns the keywords that `functools.partial` has bound, which a signature shows as mere defaults."""
    function = inspect.unwrap(function, stop=lambda each: isinstance(each, functools.partial))
    return {*function.keywords, *bound_keywords(function.func)} if isinstance(function, functools.partial) else set()


def scope_of(function: Callable[..., object]) -> dict[str, object]:
    """Returns the names that the annotations of a function can use."""
    function = underlying(function)
    names = dict(getattr(function, "__globals__", {}))
    with contextlib.suppress(TypeError, ValueError):
        names |= inspect.getclosurevars(function).nonlocals
    return names | {each.__name__: each for each in getattr(function, "__type_params__", ())}


def _title_of(function: Callable[..., object]) -> str:
    return getattr(underlying(function), "__qualname__", "a handler")


def _output_type(function: Callable[..., object], annotation: object, part: str) -> Any:
    if annotation is inspect.Signature.empty:
        return Any
    return resolve(annotation, scope_of(function), f"the {part} of {_title_of(function)}", warns=False)


def return_type(function: Callable[..., object]) -> Any:
    return _output_type(function, signature_of(function, follow_wrapped=True).return_annotation, "result")


def table_type(function: Callable[..., object]) -> Any:
    """Returns the type of the parameter that receives the table."""
    bound = bound_keywords(function)
    parameters = signature_of(function, follow_wrapped=True).parameters
    free = [each.annotation for name, each in parameters.items() if name not in bound]
    return _output_type(function, free[0], "table") if free else Any


def parameter_types(function: Callable[..., object], parameters: Mapping[str, inspect.Parameter]) -> dict[str, Any]:
    names, title = scope_of(function), _title_of(function)
    return {
        name: resolve(each.annotation, names, f"the param {name!r} of {title}")
        for name, each in parameters.items()
        if each.annotation is not each.empty
    }


def field_type(kind: type, name: str) -> Any:
    base = next((each for each in kind.__mro__ if name in _own_annotations(each)), kind)
    names = {**getattr(sys.modules.get(base.__module__), "__dict__", {}), base.__name__: base}
    names |= {each.__name__: each for each in getattr(base, "__type_params__", ())}
    declared = getattr(kind, "__dataclass_fields__", {}).get(name)
    annotation = _own_annotations(base).get(name, Any) if declared is None else declared.type
    return resolve(annotation, names, f"the field {name!r} of {kind.__qualname__}")


def field_types(kind: type) -> dict[str, Any]:
    """Returns the types of the fields that the constructor of a dataclass takes."""
    return {field.name: field_type(kind, field.name) for field in dataclasses.fields(kind) if field.init}


def named_tuple_types(kind: Any) -> list[Any]:
    return [field_type(kind, name) for name in kind._fields]


def typed_dict_fields(kind: Any) -> dict[str, tuple[Any, bool]]:
    """Returns the type of each key of a TypedDict, and whether the key is required."""
    fields = {}
    for name, annotation in _own_annotations(kind).items():
        module = getattr(annotation, "__forward_module__", None) or kind.__module__
        names = {**getattr(sys.modules.get(module), "__dict__", {}), kind.__name__: kind}
        names |= {each.__name__: each for each in getattr(kind, "__type_params__", ())}
        hint = resolve(annotation, names, f"the key {name!r} of {kind.__qualname__}")
        # `__required_keys__` cannot see the qualifiers in an annotation that is a string.
        is_required = name in kind.__required_keys__ and "NotRequired[" not in str(annotation)
        while (qualifier := getattr(typing.get_origin(hint), "_name", None)) in ("Required", "NotRequired", "ReadOnly"):
            is_required |= qualifier == "Required"
            hint = typing.get_args(hint)[0]
        fields[name] = (hint, is_required)
    return fields
