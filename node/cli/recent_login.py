"""Asks for the user's own password when a request needs a recent login."""

from collections.abc import Callable

from node.cli.credentials import ask_code, ask_password
from qaexchange import Forbidden, SyncClient


class OwnPassword:
    """Sends the requests of one command, and asks for the password at most once."""

    def __init__(self, client: SyncClient, argument: str = "own_password") -> None:
        self._client = client
        self._argument = argument
        self._password = ""

    def send[Result](self, call: Callable[..., Result], *args: object, **kwargs: object) -> Result:
        """Call a client's method, and call it again with the password if the exchange needs that."""
        try:
            return call(*args, **kwargs)
        except Forbidden as error:
            if error.details.get("needs") != "password":
                raise
        self._password = self._password or ask_password("your own password")
        code = ask_code() if self._client.second_factor().state == "set" else None
        return call(*args, **kwargs, **{self._argument: self._password}, code=code)
