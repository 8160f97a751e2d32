"""Enforces a handler's declared types: refuses undeclared params, and removes undeclared fields from responses."""

import copy
import functools
import json
from collections.abc import Callable
from typing import Any

from ._annotations import return_type, scope_of, table_type
from ._errors import TrunklineError, check_flag
from ._failures import describe
from ._messages import Gap, Live, Response, SnapshotEnd, Stale
from ._shapes import Misfit, Search, Shape
from ._type_shapes import ResponseShapes, param_shape, response_shapes, returned_row_shapes, row_shapes

MAX_NAME = 64
_TEXT = (str, bytes, bytearray, memoryview)
_WITHOUT_FIELDS = (*_TEXT, type(None), Stale, Live, Gap, SnapshotEnd)


def check_strict_models(value: object) -> None:
    if value is not None and not check_flag("strict_models", value):
        text = "strict_models=False is not supported: delete it, add the fields that subscribers need to each handler's"
        raise TrunklineError("OPTION_INVALID", f'{text} return type, and give a model extra="allow" to take any param')


class UndeclaredFields:
    """The checks of one handler. Shapes are built on first use, when forward references can be resolved."""

    def __init__(self, function: Callable[..., object], *, returns_rows: bool = False) -> None:
        self._function = function
        self._returns_rows = returns_rows
        self._params: dict[str, Shape] = {}

    def check_param(self, name: str, hint: Any, value: object) -> None:
        if name not in self._params:
            self._params[name] = param_shape(hint)
        search = Search()
        self._params[name].apply(value, search)
        if undeclared := [(model, param) for model, param in search.found if isinstance(param, str)]:
            model, param = min(undeclared)
            # Callers choose the names, so a log line must escape them and limit their length.
            raise TrunklineError("PARAMS_INVALID", f"the param {param[:MAX_NAME]!r} does not fit {model}")

    def returned(self, value: object) -> object:
        return _declared_part(value, self._returned)

    def yielded(self, value: object) -> object:
        return _declared_part(value, self._yielded)

    def row(self, value: object) -> object:
        return _declared_part(value, self._rows)

    @functools.cached_property
    def _returned(self) -> ResponseShapes:
        return response_shapes(return_type(self._function), scope_of(self._function), is_yielded=False)

    @functools.cached_property
    def _yielded(self) -> ResponseShapes:
        return response_shapes(return_type(self._function), scope_of(self._function), is_yielded=True)

    @functools.cached_property
    def _rows(self) -> ResponseShapes:
        if self._returns_rows:
            return returned_row_shapes(return_type(self._function), scope_of(self._function))
        return row_shapes(table_type(self._function), scope_of(self._function))


@functools.lru_cache(1024)
def _own_shape(kind: Any) -> Shape:
    return response_shapes(kind, {}, is_yielded=False).body


def _declared_part(value: object, shapes: ResponseShapes) -> object:
    """Returns the value to send, and leaves the given one unchanged."""
    if not isinstance(value, Response):
        return value if not shapes.bare.has_fields or isinstance(value, _WITHOUT_FIELDS) else _trim(value, shapes.bare)
    # `typing` records the type of `Response[User](user)` in this attribute.
    if (kind := getattr(value, "__orig_class__", None)) is not None:
        value = _trim_response(value, _own_shape(kind))
    return _trim_response(value, shapes.body) if shapes.body.has_fields else value


def _trim_response(response: Response, shape: Shape) -> Response:
    body = response.body
    is_encoded = response.json and isinstance(body, _TEXT) and len(body) > 0
    if not shape.has_fields or (isinstance(body, _WITHOUT_FIELDS) and not is_encoded):
        return response
    if (trimmed := _trim(body, shape, is_encoded=is_encoded)) is body:
        return response
    response = copy.copy(response)
    response.body = trimmed
    return response


def _trim(body: Any, shape: Shape, *, is_encoded: bool = False) -> object:
    search = Search()
    try:
        trimmed = shape.apply(
            json.loads(body if isinstance(body, str) else bytes(body)) if is_encoded else body, search
        )
    except Exception as error:
        raise TrunklineError("BODY_INVALID", f"the body cannot be encoded: {describe(error)}") from error
    for _, finding in search.found:
        if isinstance(finding, Misfit):
            raise TrunklineError("BODY_INVALID", finding.problem)
    if is_encoded and not search.found:
        return body
    # The JSON form of a date is a string, which would be sent as text.
    return trimmed if isinstance(trimmed, dict | list) else body
