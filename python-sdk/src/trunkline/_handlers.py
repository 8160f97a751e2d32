"""Binds the params of a request to the parameters of a provider's handler."""

import functools
import inspect
import types
import typing
from collections.abc import Callable
from typing import Any, Literal, Union, get_args, get_origin

from ._errors import TrunklineError
from ._messages import Request
from ._threads import is_async

_JSON_TYPES = (str, int, float, bool, list, dict, types.NoneType)


class Handler:
    def __init__(self, codes: range, function: Callable[..., object], *, raw: bool) -> None:
        if not callable(function):
            raise TrunklineError("OPTION_INVALID", f"the handler must be callable, not {type(function).__name__}")
        self.codes = codes
        self.is_async = is_async(function)
        self._function = function
        self._raw = raw
        self._signature = inspect.signature(function)
        try:
            self._hints = typing.get_type_hints(function)
        except (NameError, TypeError):
            # Partial functions have no hints, and names that are imported only for type checkers cannot be resolved.
            self._hints = {}

    def bind(self, request: Request) -> Callable[[], object]:
        """Returns the call for a request. Raises PARAMS_INVALID if the params do not fit the signature."""
        if self._raw:
            return functools.partial(self._function, request)
        params = request.params if request.params_bytes else {}
        if not isinstance(params, dict):
            raise TrunklineError("PARAMS_INVALID", "the params must be a JSON object")
        try:
            self._signature.bind(**params)
        except TypeError as error:
            raise TrunklineError("PARAMS_INVALID", str(error)) from None
        for name, value in params.items():
            parameter = self._signature.parameters.get(name)
            is_named = parameter is not None and parameter.kind is not parameter.VAR_KEYWORD
            if is_named and not _fits(value, self._hints.get(name)):
                expected = inspect.formatannotation(self._hints[name])
                raise TrunklineError("PARAMS_INVALID", f"the param {name!r} must be of type {expected}")
        return functools.partial(self._function, **params)


def _fits(value: object, hint: Any) -> bool:
    """Checks a JSON value against the outermost type of an annotation. Types that JSON lacks are not checked."""
    origin = get_origin(hint) or hint
    if origin in (Union, types.UnionType):
        return any(_fits(value, each) for each in get_args(hint))
    if origin is Literal:
        return any(value == each and type(value) is type(each) for each in get_args(hint))
    # Canonical JSON writes 1.0 as 1.
    return origin not in _JSON_TYPES or type(value) is origin or (origin is float and type(value) is int)
