"""Binds the params of a request to the parameters of a provider's handler."""

import functools
import inspect
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Annotated, Any, get_origin

from . import _pydantic
from ._annotations import bound_keywords, parameter_types, signature_of
from ._converters import from_json, warn_if_unconverted
from ._errors import TrunklineError, check_callable, check_seconds, invalid_param, is_async, read_flag, warn_once
from ._messages import Request
from ._mismatch import MismatchError
from ._models import field_names, has_model, has_typed_collection, ignored_fields, is_union, outermost_check
from ._undeclared import UndeclaredFields

# Default and least interval of a query's safety rerun, in seconds.
DEFAULT_RERUN = 30
MIN_RERUN = 0.1


@dataclass
class QueryOptions:
    # Returns the key of a row. Without it, the query serves a value.
    key: Callable[[Any], Any] | None
    rerun: float


def query_options(key: Callable[[Any], Any] | None, rerun: float | None) -> QueryOptions:
    if key is not None:
        check_callable("key", key, plain=True)
    return QueryOptions(key, math.inf if rerun in (None, math.inf) else check_seconds("rerun", rerun, MIN_RERUN))


class Handler:
    def __init__(
        self,
        codes: range,
        function: Callable[..., object],
        *,
        raw: bool,
        takes_table: bool = False,
        query: QueryOptions | None = None,
    ) -> None:
        check_callable("the handler", function)
        if query and (
            inspect.isasyncgenfunction(function) or (inspect.isgeneratorfunction(function) and not query.key)
        ):
            raise TrunklineError("OPTION_INVALID", "a query must return its rows or value instead of yielding them")
        self.query = query
        self.codes = codes
        self.takes_table = takes_table
        self.is_async = is_async(function)
        # Whether each run ends with an answer (PROTOCOL.md §32.1).
        self.answers_calls = not (
            takes_table or query or inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function)
        )
        # When a call that stopped late was last logged, by log level.
        self.logged_at: dict[int, float] = {}
        self.undeclared = UndeclaredFields(function, returns_rows=query is not None)
        self._function = function
        self._raw = read_flag("raw", raw)
        signature = signature_of(function, follow_wrapped=not raw)
        bound = bound_keywords(function)
        free = [each for each in signature.parameters.values() if each.name not in bound]
        if takes_table:
            if not free or free[0].kind > inspect.Parameter.VAR_POSITIONAL:
                raise TrunklineError("OPTION_INVALID", "the handler must take the table as its first argument")
            if free[0].kind != inspect.Parameter.VAR_POSITIONAL:
                del free[0]
        self._signature = signature.replace(parameters=free)
        parameters = self._signature.parameters
        named = {name: each for name, each in parameters.items() if each.kind in _NAMED}
        self._names = named.keys()
        self._required = {name for name, each in named.items() if each.default is each.empty}
        try:
            self._signature.bind(None) if raw else self._signature.bind(**named)
        except TypeError as error:
            arguments = "one Request" if raw else "params as keyword arguments"
            raise TrunklineError("OPTION_INVALID", f"the handler cannot take {arguments}: {error}") from None
        self._hints = {} if raw else parameter_types(function, named)
        markers = {} if raw else {name: _markers(each, self._hints.get(name)) for name, each in named.items()}
        dependencies = [name for name, each in markers.items() if any(map(_pydantic.is_dependency, each))]
        for name in dependencies:
            warn_once(f"the parameter {name!r} of service {codes.start} has Depends(), which only FastAPI resolves")
        # The provider decides these arguments, such as a tenant or a user, so no subscriber may set them.
        self._reserved = bound.union(dependencies)
        self._aliases = {
            each.alias: name
            for name in markers
            for each in markers[name]
            if _pydantic.is_field(each) and each.alias and each.alias not in named
        }
        # The parameters whose default is Pydantic's `Field(...)`, which holds the actual default and the constraints.
        self._fields = {name: each.default for name, each in named.items() if _pydantic.is_field(each.default)}
        for name, field in self._fields.items():
            if field.metadata:
                self._hints[name] = Annotated[self._hints.get(name, Any), *field.metadata]
        self._converted = {name for name, hint in self._hints.items() if has_model(hint)}
        self._checks = {name: outermost_check(hint) for name, hint in self._hints.items()}
        self._collections = {name for name, hint in self._hints.items() if has_typed_collection(hint)}
        # The only parameter receives all params if its type is a dataclass or a Pydantic model.
        self._model = next(iter(self._hints), None) if len(parameters) == 1 else None
        self._model_fields = None if self._model is None else field_names(self._hints[self._model])
        takes_any = any(each.kind == inspect.Parameter.VAR_KEYWORD for each in free)
        self._takes_user = takes_any or "user" in named or "user" in (self._model_fields or ())

    def bind(self, request: Request, *, is_per_user: bool = False) -> tuple[Callable[..., object], object]:
        """Returns the call for a request, and its parsed params. Raises PARAMS_INVALID if they do not fit."""
        if self._raw:
            return (lambda *table: self._function(*table, request)), None
        params = request.params if request.params_bytes else {}
        if not isinstance(params, dict):
            raise TrunklineError("PARAMS_INVALID", "the params must be a JSON object")
        if is_per_user and not self._takes_user:
            params = _without_user(params)
        if self._model is not None and self._is_whole_model(self._model, params):
            model = self._to_model(self._model, params, is_per_user=is_per_user)
            return functools.partial(self._function, **{self._model: model}), model
        if self._aliases:
            params = {self._aliases.get(name, name): value for name, value in params.items()}
        if reserved := self._reserved.intersection(params):
            raise TrunklineError("PARAMS_INVALID", f"got an unexpected keyword argument {min(reserved)!r}")
        if not self._required <= params.keys() <= self._names:
            try:
                self._signature.bind(**params)
            except TypeError as error:
                raise TrunklineError("PARAMS_INVALID", str(error)) from None
        defaults = self._fields and {name: self._default_of(name) for name in self._fields if name not in params}
        arguments = {name: self._check(name, value) for name, value in params.items()}
        for name in self._converted.intersection(params):
            self.undeclared.check_param(name, self._hints[name], params[name])
        arguments |= defaults
        call = functools.partial(self._function, **arguments)
        if self._aliases:
            arguments |= {alias: arguments[name] for alias, name in self._aliases.items() if name in arguments}
        return call, arguments

    def _default_of(self, name: str) -> object:
        if self._fields[name].is_required():
            raise invalid_param(f"missing a required argument: {name!r}", (name,), "is missing")
        return self._fields[name].get_default(call_default_factory=True)

    def _is_whole_model(self, name: str, params: dict[str, Any]) -> bool:
        if self._model_fields is None:
            return False
        if not params:
            if name in self._fields:
                return bool(self._fields[name].is_required())
            return self._signature.parameters[name].default is inspect.Parameter.empty
        if [self._aliases.get(each, each) for each in params] != [name]:
            return True
        return name in self._model_fields

    def _to_model(self, name: str, params: dict[str, Any], *, is_per_user: bool) -> object:
        model = self._convert(name, params, ())
        # The dispatcher adds `user`, which another member of a union may be alone in declaring.
        if is_per_user and "user" in ignored_fields(model, params):
            params = _without_user(params)
        # A member whose fields all have defaults would otherwise fit any wrong params.
        if is_union(self._hints[name]) and (ignored := ignored_fields(model, params)):
            expected = inspect.formatannotation(self._hints[name])
            raise TrunklineError("PARAMS_INVALID", f"the param {min(ignored)!r} does not fit {expected}")
        self.undeclared.check_param(name, self._hints[name], params)
        return model

    def _check(self, name: str, value: object) -> object:
        if name in self._converted:
            return self._convert(name, value, (name,))
        if name in self._checks and not self._checks[name](value):
            expected = inspect.formatannotation(self._hints[name])
            problem = f"must be of type {expected}"
            raise invalid_param(f"the param {name!r} {problem}", (name,), problem)
        if name in self._collections:
            warn_if_unconverted(value, self._hints[name], f"the param {name!r} of service {self.codes.start}")
        return value

    def _convert(self, name: str, value: object, path: tuple[str, ...]) -> object:
        try:
            return from_json(value, self._hints[name])
        except MismatchError as error:
            located = error.within(*path)
            raise invalid_param(f"the params are invalid: {located}", located.path, located.problem) from None


def _without_user(params: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in params.items() if name != "user"}


def _markers(parameter: inspect.Parameter, hint: Any) -> tuple[Any, ...]:
    """Returns the two places for a `Field`, `Query` or `Depends`: the default, and the items of `Annotated`."""
    return (parameter.default, *(hint.__metadata__ if get_origin(hint) is Annotated else ()))


_NAMED = (inspect.Parameter.POSITIONAL_OR_KEYWORD, inspect.Parameter.KEYWORD_ONLY)
