"""Builds the shapes of a handler's params and of its return type."""

import dataclasses
from collections import abc
from typing import Annotated, Any, Literal, TypeVar, get_args, get_origin

from . import _models as models
from . import _pydantic
from ._annotations import field_type
from ._shapes import ANY, Choice, Field, Items, Record, Reference, Shape, Values

_STREAMS = (abc.Iterable, abc.Iterator, abc.Generator, abc.AsyncIterable, abc.AsyncIterator, abc.AsyncGenerator)


def param_shape(hint: Any) -> Shape:
    return _Annotations(is_param=True).shape(hint)


def response_shape(hint: Any, *, is_yielded: bool) -> Shape:
    """Returns the shape of what a handler with this return type returns or yields."""
    hint = _expand(hint)
    origin, parts = get_origin(hint), get_args(hint) or (Any,)
    if origin is Annotated or origin in (abc.Awaitable, abc.Coroutine):
        return response_shape(parts[0 if origin is Annotated else -1], is_yielded=is_yielded)
    if models.is_union(hint):
        return Choice([response_shape(each, is_yielded=is_yielded) for each in parts])
    if is_yielded and origin not in _STREAMS:
        return Shape()
    return _Annotations(is_param=False).shape(parts[0] if is_yielded else hint)


def _substitute(hint: Any, variables: abc.Mapping[object, Any]) -> Any:
    if isinstance(hint, TypeVar):
        return variables.get(hint, hint)
    if variables and get_origin(hint) and (parameters := getattr(hint, "__parameters__", ())):
        return hint[tuple(variables.get(each, each) for each in parameters)]
    return hint


def _expand(hint: Any) -> Any:
    """Returns the type behind an alias, which may have type arguments."""
    alias = get_origin(hint := models.unwrap(hint))
    if type(alias).__name__ != "TypeAliasType":
        return hint
    return _expand(_substitute(alias.__value__, dict(zip(alias.__type_params__, get_args(hint), strict=False))))


class _Annotations:
    def __init__(self, *, is_param: bool) -> None:
        self._is_param = is_param
        # A list, because annotations need not be hashable.
        self._known: list[tuple[Any, Shape]] = []

    def shape(self, hint: Any) -> Shape:
        hint = _expand(hint)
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
            return _Schemas().shape(_pydantic.core_schema(hint), {})
        if origin is Annotated:
            return self.shape(parts[0])
        if models.is_union(hint):
            return Choice([self.shape(each) for each in parts])
        if origin is Literal:
            return Shape()
        if origin in (Any, object) or not isinstance(origin, type) or getattr(origin, "_is_protocol", False):
            return ANY
        if origin.__module__ not in ("builtins", "collections", "collections.abc"):
            return self._class(origin, models.type_arguments(hint, {}))
        if issubclass(origin, abc.Mapping):
            return Values(self.shape(parts[1]) if len(parts) == 2 else ANY)
        if origin is tuple and ... not in parts:
            return Items(ANY, [self.shape(each) for each in parts])
        if issubclass(origin, abc.Iterable) and origin not in (str, bytes):
            return Items(self.shape(parts[0]) if parts else ANY)
        return Shape(origin)

    def _class(self, kind: Any, variables: abc.Mapping[object, Any]) -> Shape:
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
            return Record(kind, [field([each.name], hints[each.name], models.is_required(each)) for each in own])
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
            return Items(ANY, [field((), each, True).shape for each in models.cached_named_tuple_types(kind)])
        return Shape(kind)


class _Schemas:
    """Reads Pydantic's core schema, in which aliases and inherited settings are resolved."""

    def __init__(self) -> None:
        self._references: dict[str, Reference] = {}

    def shape(self, schema: Any, config: abc.Mapping[str, Any], owner: object = None) -> Shape:
        if schema is None or schema.get("custom_init"):
            return ANY
        config, owner = schema.get("config", config), schema.get("cls", owner)
        match schema["type"]:
            case "definitions":
                self._references |= {each["ref"]: Reference() for each in schema["definitions"]}
                for each in schema["definitions"]:
                    self._references[each["ref"]].target = self.shape(each, config)
                return self.shape(schema["schema"], config)
            case "definition-ref":
                return self._references.get(schema["schema_ref"], ANY)
            case "model" | "dataclass" | "default" | "nullable" | "function-after":
                return self.shape(schema["schema"], config, owner)
            case "json-or-python" | "lax-or-strict":
                return self.shape(schema.get("json_schema") or schema["lax_schema"], config)
            case "model-fields" | "dataclass-args" | "typed-dict":
                return self._record(schema, config, owner)
            case "list" | "set" | "frozenset" | "generator":
                return Items(self.shape(schema.get("items_schema"), config))
            case "tuple":
                items = [self.shape(each, config) for each in schema["items_schema"]]
                return Items(items[-1], items[:-1]) if "variadic_item_index" in schema else Items(ANY, items)
            case "dict":
                return Values(self.shape(schema.get("values_schema"), config))
            case "union" | "tagged-union":
                choices = schema["choices"].values() if isinstance(schema["choices"], dict) else schema["choices"]
                return Choice([self.shape(each[0] if isinstance(each, tuple) else each, config) for each in choices])
            case "none" | "bool" | "int" | "float" | "decimal" | "str" | "literal" | "enum" | "uuid":
                return Shape()
        # This includes the validators that receive the raw input, and so may read any key.
        return ANY

    def _record(self, schema: Any, config: abc.Mapping[str, Any], owner: object) -> Shape:
        declared = schema["fields"]
        if isinstance(declared, list):
            declared = {each["name"]: each for each in declared}
        # A caller that shares the model sends its computed fields too.
        fields = [Field([each.get("alias") or each["property_name"]]) for each in schema.get("computed_fields", ())]
        by_name = any(each.get("validate_by_name") or each.get("populate_by_name") for each in (config, schema))
        partly_read = []
        for name, each in declared.items():
            alias = (config.get("validate_by_alias") is not False and each.get("validation_alias")) or name
            paths = [[alias]] if isinstance(alias, str) else alias if isinstance(alias[0], list) else [alias]
            names = [path[0] for path in paths if len(path) == 1] + ([name] if by_name else [])
            deep = [path[0] for path in paths if len(path) > 1]
            partly_read += deep
            has_default = each["schema"]["type"] == "default"
            inner = each["schema"]["schema"] if has_default else each["schema"]
            is_required = each.get("required", True) and not (has_default or deep)
            fields.append(Field(names, self.shape(inner, config), is_required, inner.get("expected", ())))
        for field in fields:
            if any(name in partly_read for name in field.names):
                field.shape = ANY
        extra = schema.get("extra_behavior") or config.get("extra_fields_behavior")
        return Record(owner, [*fields, Field(partly_read)], is_open=extra == "allow")
