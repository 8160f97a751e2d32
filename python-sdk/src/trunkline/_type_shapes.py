"""Builds the shapes of a handler's params, of its return type and of its table's rows."""

import dataclasses
import sys
import types
from collections import ChainMap, abc
from typing import Annotated, Any, ForwardRef, Literal, NamedTuple, TypeVar, Unpack, get_args, get_origin

from . import _models as models
from . import _pydantic
from ._annotations import Unresolved, field_type, resolve
from ._messages import Body, Response
from ._schema_shapes import Schemas
from ._shapes import ANY, Choice, Field, Items, Record, Reference, Secret, Shape, Unknown, Values

_STREAMS = (abc.Iterable, abc.Iterator, abc.Generator, abc.AsyncIterable, abc.AsyncIterator, abc.AsyncGenerator)
_COLLECTION_MODULES = ("builtins", "collections", "collections.abc")


class ResponseShapes(NamedTuple):
    # The shape of a value that is sent as it is, and that of the body of a `Response`.
    bare: Shape
    body: Shape


def param_shape(hint: Any) -> Shape:
    return _Annotations({}, is_param=True).shape(hint)


def response_shapes(hint: Any, scope: dict[str, object], *, is_yielded: bool) -> ResponseShapes:
    """Returns the shapes of what a handler with this return type returns or yields."""
    annotations = _Annotations(scope, is_param=False)
    members = annotations.members(hint)
    streams = [each for each in members if (get_origin(each) or each) in _STREAMS]
    # A generator that is annotated with the type of its items has declared them too.
    if is_yielded and streams:
        members = [member for each in streams for member in annotations.members((*get_args(each), Any)[0])]
    return annotations.responses(members)


def row_shapes(hint: Any, scope: dict[str, object]) -> ResponseShapes:
    """Returns the shapes of the rows of a table with the type `ProvidedTable[Row]`."""
    annotations = _Annotations(scope, is_param=False)
    rows = [
        each if _unresolved(each) else _body_of(each)
        for each in annotations.members(hint)
        if each is not types.NoneType
    ]
    return annotations.responses([member for each in rows for member in annotations.members(each)])


def returned_row_shapes(hint: Any, scope: dict[str, object]) -> ResponseShapes:
    """Returns the shapes of the rows of a query with a return type such as `list[Row]`."""
    annotations = _Annotations(scope, is_param=False)
    rows = [row for each in annotations.members(hint) if each is not types.NoneType for row in _row_types(each)]
    return annotations.responses([member for each in rows for member in annotations.members(each)])


def _row_types(hint: Any) -> list[Any]:
    if _unresolved(hint):
        return [hint]
    origin, parts = get_origin(hint) or hint, get_args(hint)
    if origin is tuple and parts:
        return [each for each in parts if each is not ...]
    if parts:
        return [parts[-1 if isinstance(origin, type) and issubclass(origin, abc.Mapping) else 0]]
    return [row for base in getattr(origin, "__orig_bases__", ()) for row in _row_types(base)] or [Any]


def _body_of(hint: Any) -> Any:
    """Returns the type argument of a `Response` or a `ProvidedTable`."""
    return models.type_arguments(hint, {}).get(Body, Any) if isinstance(get_origin(hint) or hint, type) else Any


def _is_response(hint: Any) -> bool:
    return isinstance(kind := get_origin(hint) or hint, type) and Response in kind.__mro__


def _unresolved(hint: Any) -> Unresolved | None:
    return next((each for each in getattr(hint, "__metadata__", ()) if isinstance(each, Unresolved)), None)


def _substitute(hint: Any, variables: abc.Mapping[object, Any]) -> Any:
    if isinstance(hint, TypeVar):
        return variables.get(hint, hint)
    if variables and get_origin(hint) and (parameters := getattr(hint, "__parameters__", ())):
        return hint[tuple(variables.get(each, each) for each in parameters)]
    return hint


def _one_of(shapes: list[Shape]) -> Shape:
    """Leaves out the types, such as `None` and `Stale`, that no value with fields can have."""
    shapes = [each for each in shapes if each.has_fields or each.forms or _may_have_instances_with_fields(each)]
    return shapes[0] if len(shapes) == 1 else Choice(shapes)


def _may_have_instances_with_fields(shape: Shape) -> bool:
    return shape.kind is not None and shape.kind.__module__.partition(".")[0] not in ("builtins", "trunkline")


class _Annotations:
    def __init__(self, scope: dict[str, object], *, is_param: bool) -> None:
        self._is_param = is_param
        # The names for the forward references that `typing` leaves in a recursive alias.
        self._scope = ChainMap(scope)
        # A list, because annotations need not be hashable.
        self._known: list[tuple[Any, Shape]] = []

    def _add_scope(self, owner: Any) -> None:
        self._scope = self._scope.new_child(getattr(sys.modules.get(owner.__module__), "__dict__", {}))

    def _expand(self, hint: Any) -> Any:
        """Returns the type behind a forward reference or an alias, which may have type arguments."""
        if isinstance(hint, str | ForwardRef):
            text = getattr(hint, "__forward_arg__", hint)
            hint = resolve(text, self._scope, f"the reference {text!r}", warns=False)
        if type(alias := get_origin(hint) or hint).__name__ == "TypeAliasType":
            self._add_scope(alias)
            self._scope = self._scope.new_child({alias.__name__: alias})
            arguments = dict(zip(alias.__type_params__, get_args(hint), strict=False))
            return self._expand(_substitute(alias.__value__, arguments))
        return hint if (unwrapped := models.unwrap(hint)) is hint else self._expand(unwrapped)

    def members(self, hint: Any) -> list[Any]:
        """Returns the alternatives of a type, or of the result of an awaitable."""
        hint = self._expand(hint)
        origin, parts = get_origin(hint), get_args(hint) or (Any,)
        if _unresolved(hint):
            return [hint]
        if origin is Annotated or origin in (abc.Awaitable, abc.Coroutine):
            return self.members(parts[0 if origin is Annotated else -1])
        return [member for each in parts for member in self.members(each)] if models.is_union(hint) else [hint]

    def responses(self, members: list[Any]) -> ResponseShapes:
        bare = [self.shape(each) for each in members if not _is_response(each)]
        bodies = [self.shape(_body_of(each)) for each in members if _is_response(each)]
        # A recursive type, such as one for any JSON value, has to be searched only if it contains a declaration.
        if not any(shape.declares_fields for _, shape in self._known):
            return ResponseShapes(ANY, ANY)
        # `Response[User]` also applies to a bare value, but `User | Response` allows any body only in a `Response`.
        declared = [each for each in bodies if each.has_fields]
        return ResponseShapes(_one_of([*bare, *declared]), _one_of([*bodies, *bare]))

    def shape(self, hint: Any) -> Shape:
        hint = self._expand(hint)
        if known := next((shape for each, shape in self._known if each == hint), None):
            return known
        index, reference = len(self._known), Reference()
        self._known.append((hint, reference))
        reference.target = self._build(hint)
        self._known[index] = (hint, reference.target)
        return reference.target

    def _build(self, hint: Any) -> Shape:
        origin, parts = get_origin(hint) or hint, get_args(hint)
        if self._is_param and _pydantic.is_needed(hint):
            return Schemas().shape(_pydantic.core_schema(hint), {})
        if (unresolved := _unresolved(hint)) and not self._is_param:
            return Unknown(unresolved.place, unresolved.error)
        if origin is Annotated or origin is Unpack:
            return self.shape(parts[0])
        if models.is_union(hint):
            return Choice([self.shape(each) for each in parts])
        if origin is Literal:
            return Shape()
        if origin in (Any, object) or not isinstance(origin, type) or getattr(origin, "_is_protocol", False):
            return ANY
        if origin.__module__ not in _COLLECTION_MODULES:
            outer = self._scope
            self._add_scope(origin)
            shape = self._class(origin, models.type_arguments(hint, {}), parts)
            self._scope = outer
            return shape
        if issubclass(origin, abc.Mapping):
            return Values(self.shape(parts[1]) if len(parts) == 2 else ANY)
        if origin is tuple and parts and ... not in parts:
            first = [self.shape(each) for each in parts]
            return Items(Choice(first), first)
        if issubclass(origin, abc.Iterable | abc.AsyncIterable) and origin not in (str, bytes):
            return Items(self.shape(parts[0]) if parts else ANY)
        return Shape(origin)

    def _class(self, kind: Any, variables: abc.Mapping[object, Any], parts: tuple[Any, ...]) -> Shape:
        def field(names: abc.Collection[str], hint: Any, is_required: bool) -> Field:
            hint = _substitute(hint, variables)
            bare = models.unwrap(hint, annotated=True)
            return Field(names, self.shape(hint), is_required, get_args(bare) if get_origin(bare) is Literal else ())

        if getattr(kind, "__pydantic_root_model__", False):
            root = Reference(kind)
            root.target = self.shape(kind.model_fields["root"].annotation)
            return root
        if _pydantic.is_base_model(kind):
            return ANY
        if _pydantic.is_model(kind):
            fields = [field(*each) for each in _pydantic.declared_fields(kind)]
            is_generic = dataclasses.is_dataclass(kind) and bool(variables)
            return Record(kind, fields, is_open=_pydantic.sends_other_keys(kind), is_generic=is_generic)
        if dataclasses.is_dataclass(kind) and isinstance(kind, type):
            if kind.__module__.startswith("trunkline."):
                return Shape(kind)
            hints = dict(models.cached_field_types(kind))
            own = dataclasses.fields(kind)
            hints |= {
                each.name: Any if self._is_param else field_type(kind, each.name) for each in own if not each.init
            }
            fields = [field([each.name], hints[each.name], models.is_required(each)) for each in own]
            return Record(kind, fields, is_open=_pydantic.allows_extras(kind))
        if models.is_typed_dict(kind):
            if self._is_param:
                # The handler receives the whole dictionary.
                return Values(ANY)
            fields = [field([name], *each) for name, each in models.cached_typed_dict_fields(kind).items()]
            extra = getattr(kind, "__extra_items__", None)
            return Record(
                kind, fields, is_open=extra is not None and not repr(extra).endswith(("NoExtraItems", "Never"))
            )
        if models.is_named_tuple(kind):
            named = zip(kind._fields, models.cached_named_tuple_types(kind), strict=True)
            fields = [field([name], each, name not in kind._field_defaults) for name, each in named]
            return Items(None, [each.shape for each in fields], Record(kind, fields))
        if hasattr(kind, "get_secret_value") and not self._is_param:
            return Secret(kind)
        # A class such as `Users(list[User])` has the shape of its base.
        for base in getattr(kind, "__orig_bases__", ()) if issubclass(kind, abc.Collection) else ():
            # Without the base `Generic`, the class itself has no type variables.
            arguments = variables or dict(zip(getattr(base, "__parameters__", ()), parts, strict=False))
            if (shape := self.shape(_substitute(base, arguments))).has_fields:
                return shape
        return Shape(kind)
