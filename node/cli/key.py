"""`qaexchange key …`."""

from __future__ import annotations

from functools import partial
from typing import Annotated, Any, Final, cast, get_args

import typer

from api.client import Forbidden, SyncClient
from api.client.office import Scope
from node.cli.identity import ask_code, ask_password
from node.cli.verbs import group, verb

SCOPES: Final = ", ".join(get_args(Scope))

app = group("Keys for programs: create, list, end.")


@verb(app)
def create(
    client: SyncClient,
    name: str,
    may: Annotated[
        list[str] | None,
        typer.Option("--may", metavar="SCOPE", help=f"{SCOPES}. Default: read and trade."),
    ] = None,
    days: Annotated[int, typer.Option(min=0, max=3_650, metavar="N", help="It expires then; 0: never.")] = 0,
    address: Annotated[
        list[str] | None, typer.Option("--from", metavar="ADDRESS", help="That alone may use it, or a network.")
    ] = None,
) -> Any:
    """Make a key that a program shows instead of your password. It is shown this once."""
    scopes = cast(list[Scope], may or ["read", "trade"])
    make = partial(client.create_key, name, scopes=scopes, days=days, addresses=address or ())
    try:
        return make()
    except Forbidden as error:
        if error.details.get("needs") != "password":
            raise
    password = ask_password("password")
    return make(password=password, code=ask_code() if client.second_factor().state == "set" else None)


@verb(app, "key_id name scopes addresses? expires_at_ns created_at_ns??")
def list_(client: SyncClient) -> Any:
    """Your keys, without what opens anything."""
    return client.keys()


@verb(app)
def end(client: SyncClient, key: Annotated[str, typer.Argument(metavar="KEY", help="Its id or its name.")]) -> Any:
    """A key opens nothing any more."""
    return client.end_key(key)
