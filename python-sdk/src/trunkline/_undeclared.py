"""Reports the params that a handler's models ignore, and the fields beyond its return type."""

import copy
import threading
from collections.abc import Callable
from typing import Any

from ._errors import TrunklineError, log
from ._failures import describe
from ._messages import Gap, Live, Response, SnapshotEnd, Stale
from ._shapes import ANY, Search, Shape
from ._type_shapes import param_shape, response_shape

# Most params, and most fields, of which one handler warns.
MAX_WARNINGS = 32
MAX_NAME = 64
_WITHOUT_FIELDS = (str, bytes, bytearray, memoryview, type(None), Stale, Live, Gap, SnapshotEnd)


def _quote(name: object) -> str:
    """Callers choose the names, so a log line must escape them and limit their length."""
    return repr(str(name)[:MAX_NAME])


class _Warnings:
    def __init__(self, text: str) -> None:
        self._text = text
        self._logged: set[tuple[str, str]] = set()
        # Blocking generators encode their responses in their own threads.
        self._lock = threading.Lock()

    def report(self, code: int, search: Search) -> None:
        for model, name in search.found:
            entry = (_quote(name), model)
            with self._lock:
                if len(self._logged) >= MAX_WARNINGS:
                    return
                if entry in self._logged:
                    continue
                self._logged.add(entry)
            log.warning(self._text, code, *entry)


class UndeclaredFields:
    """The checks of one handler. Shapes are built on first use, when forward references can be resolved.

    Unless they are strict, the checks are only advice, so none of their failures may affect a request.
    """

    def __init__(self, return_type: Callable[[], Any], *, is_strict: bool) -> None:
        self._return_type = return_type
        self._is_strict = is_strict
        self._params: dict[str, Shape] = {}
        self._responses: dict[bool, Shape] = {}
        self._ignored = _Warnings(
            "service %d: the param %s is ignored, because %s does not read it: "
            "connect with strict_models=True to refuse such requests"
        )
        self._sent = _Warnings(
            "service %d: the field %s is sent, although %s in the handler's return type does not declare it: "
            "connect with strict_models=True to remove such fields"
        )

    def _build(self, build: Callable[[], Shape]) -> Shape:
        try:
            return build()
        except Exception:
            if self._is_strict:
                raise
            return ANY

    def check_param(self, code: int, name: str, hint: Any, value: object) -> None:
        if name not in self._params:
            self._params[name] = self._build(lambda: param_shape(hint))
        search = Search(removes=False)
        try:
            self._params[name].apply(value, search)
        except Exception:
            if self._is_strict:
                raise
        if search.found and self._is_strict:
            model, param = min(search.found)
            raise TrunklineError("PARAMS_INVALID", f"the param {_quote(param)} does not fit {model}")
        self._ignored.report(code, search)

    def check_response(self, code: int, value: object, *, is_yielded: bool) -> object:
        """Returns the value to send."""
        if (shape := self._responses.get(is_yielded)) is None:
            shape = self._build(lambda: response_shape(self._return_type(), is_yielded=is_yielded))
            self._responses[is_yielded] = shape
        if not shape.has_fields or isinstance(value, _WITHOUT_FIELDS):
            return value
        if not isinstance(value, Response):
            return self._check_body(code, value, shape)
        # The type `Response` allows any body.
        if isinstance(value.body, _WITHOUT_FIELDS) or any(each.kind in type(value).__mro__ for each in shape.members()):
            return value
        response = copy.copy(value)
        response.body = self._check_body(code, value.body, shape)
        return response

    def _check_body(self, code: int, body: object, shape: Shape) -> object:
        search = Search(removes=self._is_strict)
        try:
            checked = shape.apply(body, search)
        except Exception as error:
            if self._is_strict:
                raise TrunklineError("BODY_INVALID", f"the body cannot be encoded: {describe(error)}") from error
            return body
        if search.found and not self._is_strict:
            self._sent.report(code, search)
        # The JSON form of a date is a string, which would be sent as text.
        return checked if isinstance(checked, dict | list) else body
