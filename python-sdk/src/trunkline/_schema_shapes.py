"""Builds the shapes of the params that Pydantic validates."""

import types
from collections import abc
from typing import Any

from ._annotations import signature_of
from ._shapes import ANY, Choice, Field, Items, Prepared, Record, Reference, Shape, Values


class _Passed(BaseException):
    """Stops a wrap validator when it passes its input on."""


def _input_after(schema: Any) -> abc.Callable[[object], object]:
    """Returns a function that tells what a before or wrap validator passes on to the schema inside it."""
    function = schema["function"]["function"]
    info = types.SimpleNamespace(context=None, config=None, mode="json", data={}, field_name=None)
    more = [info] if schema["function"]["type"] == "with-info" else []
    if schema["type"] == "function-before":
        return lambda value: function(value, *more)

    def stop(value: object, *_: object) -> None:
        raise _Passed(value)

    def wrapped(value: object) -> object:
        try:
            function(value, stop, *more)
        except _Passed as passed:
            return passed.args[0]
        return None

    return wrapped


class Schemas:
    """Reads Pydantic's core schema, in which aliases and inherited settings are resolved."""

    def __init__(self) -> None:
        self._references: dict[str, Reference] = {}

    def shape(self, schema: Any, config: abc.Mapping[str, Any], owner: object = None) -> Shape:
        if schema is None:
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
            case "function-before" | "function-wrap":
                return Prepared(_input_after(schema), self.shape(schema["schema"], config, owner))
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
        # This includes the validators that replace Pydantic's own, and so may read any key.
        return ANY

    def _record(self, schema: Any, config: abc.Mapping[str, Any], owner: Any) -> Shape:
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
        # A model's own `__init__` receives the params, and can name further ones.
        if getattr(owner, "__pydantic_custom_init__", False):
            parameters = list(signature_of(owner.__init__, follow_wrapped=True).parameters.values())[1:]
            fields += [Field([each.name]) for each in parameters if each.kind is not each.VAR_KEYWORD]
        extra = schema.get("extra_behavior") or config.get("extra_fields_behavior")
        return Record(owner, [*fields, Field(partly_read)], is_open=extra == "allow")
