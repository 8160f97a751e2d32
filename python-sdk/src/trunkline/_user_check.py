"""Keeps a client to one user for its whole life (PROTOCOL.md §52)."""

from ._errors import TrunklineError
from ._secret import Secret


class UserCheck:
    def __init__(self) -> None:
        self.has_changed = False
        self._user = ""
        self._token = Secret("")

    def check(self, user: str, token: Secret[str] | None = None) -> TrunklineError | None:
        """Returns the error with which the client must close, if any.

        `token` is the one for which the user is reported, or `None` if the session's credentials have been renamed.
        """
        if not user:
            return None
        known = self._user
        token = self._token if token is None else token
        # Unchanged credentials may gain or lose a name, because only named users have data of their own.
        is_exempt = token.reveal() == self._token.reveal() and not (":" in known and ":" in user)
        if known in ("", user) or is_exempt:
            self._user, self._token = user, token
            return None
        self.has_changed = True
        advice = (
            'If both JWTs are of one user, set "access.jwt.user" to the claim that names the user'
            if known.startswith("claims-") and user.startswith("claims-")
            else "Create a new client for each user, and keep the name of a token that you rotate"
        )
        # The previous user is not named, because the next one may see this message.
        text = f"the client has closed, because its user has changed to {user}. {advice}"
        return TrunklineError._of_call("UNAUTHENTICATED", text)
