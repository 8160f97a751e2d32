"""The user of a request to a per-user service (PROTOCOL.md §46)."""

import contextvars

from ._errors import TrunklineError
from ._messages import Request

# The running handler's request, if the dispatcher has declared its service as per user.
current: contextvars.ContextVar[Request | None] = contextvars.ContextVar("trunkline.per_user", default=None)


def user() -> str:
    """Returns the user whom the running handler serves, as the dispatcher has verified it.

    Raises FORBIDDEN unless the dispatcher's entry for the service has `"perUser": true`.
    """
    if (request := current.get()) is None:
        text = 'the provider needs a verified user: set "perUser": true for the service at the dispatcher'
        raise TrunklineError("FORBIDDEN", text)
    return str(request.params["user"])
