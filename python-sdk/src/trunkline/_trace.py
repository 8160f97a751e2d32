"""Carries a W3C trace context from a caller to a handler (PROTOCOL.md §32)."""

import contextvars
from collections.abc import Mapping

from . import _payloads as payloads
from ._errors import TrunklineError
from ._session import Session
from ._wire import HEADER_BYTES

# Maximum length of each field, in characters.
MAX_TRACE_FIELD = 512
_FIELDS = ("traceparent", "tracestate")

current: contextvars.ContextVar[Mapping[str, str]] = contextvars.ContextVar("trunkline.trace")


def trace_context() -> dict[str, str]:
    """Returns the `traceparent` and `tracestate` of the call that started the running handler.

    The result is empty if that call had no valid trace context, and outside a handler.
    """
    return dict(current.get({}))


def trace_fields(trace: object) -> dict[str, str]:
    """Returns the fields that can be sent, because tracing must never fail a call. The dispatcher checks the syntax."""
    # Header objects, such as those of Flask and `http.server`, are not mappings.
    if not callable(get := getattr(trace, "get", None)):
        return {}
    return {
        name: value
        for name in _FIELDS
        if isinstance(value := get(name), str) and value.isascii() and len(value) <= MAX_TRACE_FIELD
    }


def with_trace(request: payloads.Request, trace: Mapping[str, str], session: Session) -> payloads.Request:
    """Adds a trace context, unless the request would then be too large."""
    parent, state = (trace.get(name, "") for name in _FIELDS)
    traced = request.replace(traceparent=parent, tracestate=state)
    try:
        session.check_size(HEADER_BYTES + len(traced.encode()))
    except TrunklineError:
        return request
    return traced


def trace_of(request: payloads.Upstream) -> dict[str, str]:
    return {name: value for name in _FIELDS if (value := getattr(request, name))} if request.traceparent else {}
