"""`qaexchange key`: API keys."""

from __future__ import annotations

from typing import Annotated, Any, Final, cast, get_args

import typer

from node.cli.recent_login import OwnPassword
from node.cli.subcommands import group, subcommand
from qaexchange import SyncClient
from qaexchange.admin import Scope

SCOPES: Final = ", ".join(get_args(Scope))
KeyName = Annotated[str, typer.Argument(help="Name for the new key.")]
KeyArgument = Annotated[str, typer.Argument(metavar="KEY", help="The key's id, name or whole text.")]
Scopes = Annotated[
    list[str] | None,
    typer.Option(
        "--scope", metavar="SCOPE", help=f"What the API key may do ({SCOPES}); repeatable. Default: read and trade."
    ),
]
Days = Annotated[int, typer.Option(min=0, max=3_650, metavar="N", help="Days until the key expires; 0: never.")]
Addresses = Annotated[
    list[str] | None,
    typer.Option("--from", metavar="ADDRESS", help="Restrict the key to this IP address or network; repeatable."),
]
RevokeIssued = Annotated[
    bool, typer.Option("--revoke-issued", help="Also revoke the keys that this key has issued to customers.")
]

app = group("Manage your API keys: create, list, revoke.")


@subcommand(app)
def create(client: SyncClient, name: KeyName, may: Scopes = None, days: Days = 0, address: Addresses = None) -> Any:
    """Create an API key for a program to use instead of your password. The key is shown only once."""
    scopes = cast(list[Scope], may or ["read", "trade"])
    return OwnPassword(client, "password").send(
        client.create_key, name, scopes=scopes, days=days, addresses=address or ()
    )


@subcommand(app, "key_id name scopes suspended? addresses? expires_at_ns created_at_ns??")
def list_(client: SyncClient) -> Any:
    """List your API keys, without their secrets."""
    return client.keys()


@subcommand(app)
def revoke(client: SyncClient, key: KeyArgument, revoke_issued: RevokeIssued = False) -> Any:
    """Revoke an API key."""
    return client.revoke_key(key, revoke_issued=revoke_issued or None)
