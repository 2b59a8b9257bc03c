"""`qaexchange user`: registration, passwords and user administration."""

from __future__ import annotations

import re
from typing import Annotated, Any, Final, Literal, cast, get_args

import typer

from api.access.identity.normalization import canonical_name
from node.cli.admin import user_import
from node.cli.cluster import RequestFailed
from node.cli.credentials import ask_password
from node.cli.recent_login import OwnPassword
from node.cli.subcommands import Limit, Reason, group, pages, subcommand
from node.cli.trading.key import Addresses, Days, KeyArgument, KeyName, RevokeIssued, Scopes
from node.host.terminal.screen import say
from qaexchange import SyncClient
from qaexchange.admin import AccessReceipt, Role, Scope

app = group("Manage users: register, import, set roles, freeze, reset passwords.")

UserArgument = Annotated[str, typer.Argument(metavar="USER", help="User name, or a user id such as U00000003.")]
RolesArgument = Annotated[
    list[str], typer.Argument(metavar="ROLE...", help=f"One or more of {', '.join(get_args(Role))}.")
]
NewName = Annotated[str, typer.Argument(help="Name for the new user.")]
USER_ID: Final = re.compile(r"U[0-9]{8,}", re.IGNORECASE)
ROW = "user_id username roles status accounts? created_at_ns??"


def _id(client: SyncClient, user: str) -> str:
    """Return the user id for `user`, which is an id or any unambiguous spelling of a user name.

    Users registered by older releases may have names that look like ids. Raises RequestFailed if `user` is both an id
    and another user's name.
    """
    same = canonical_name(user)
    if USER_ID.fullmatch(user):
        rows = pages(client.users, 1_000, search=user).items
        called = next((row.user_id for row in rows if canonical_name(row.username) == same), user.upper())
        if called != user.upper():
            raise RequestFailed(
                f"{user} is both a user id and the name of {called}, so it is ambiguous; use {called} for the user "
                f"with that name, or give the user name of the user whose id is {user}"
            )
        return user.upper()
    all_users = pages(client.users, 1_000_000).items
    found = {row.username: row.user_id for row in all_users if canonical_name(row.username) == same}
    return found.get(user) or (found.popitem()[1] if len(found) == 1 else user)


def _warn_of_suspended(user: str, count: int) -> None:
    if count:
        say(suspended_keys_advice(user, count), err=True)


def _reported(user: str, receipt: AccessReceipt | None) -> AccessReceipt | None:
    """Return the receipt of a change of a user's access, after a warning about the keys that it has suspended."""
    if receipt is not None:
        _warn_of_suspended(user, receipt.suspended_keys)
    return receipt


def suspended_keys_advice(issuer: str, count: int) -> str:
    return (
        f"Suspended keys that {issuer} has issued to customers: {count}. Resume them with `qaexchange user "
        f"take-over-keys {issuer}`, or revoke them with `qaexchange user revoke-issued-keys {issuer}`."
    )


@subcommand(app, known=False)
def register(client: SyncClient, name: NewName) -> Any:
    """Register a new user with the Trader role."""
    made = client.register(name, ask_password("password", new=True))
    return f"Registered {name} as {made.user_id}. Next: `qaexchange login {name}`, then `qaexchange account open NAME`."


@subcommand(app)
def create(
    client: SyncClient,
    name: NewName,
    roles: RolesArgument,
    no_password: Annotated[
        bool, typer.Option("--no-password", help="Create a Trader who uses only the keys from `user issue-key`.")
    ] = False,
) -> Any:
    """Create a user with the given roles (administrators only)."""
    first_password = None if no_password else ask_password("password", new=True)
    return OwnPassword(client).send(client.create_user, name, first_password, cast(list[Role], roles))


@subcommand(app)
def password(
    client: SyncClient,
    end_keys: Annotated[bool, typer.Option("--revoke-keys", help="Also revoke all of your API keys.")] = False,
) -> Any:
    """Change your own password."""
    old, new = ask_password("old password"), ask_password("new password", new=True)
    keys = client.change_password(old, new, end_keys=end_keys)
    message = (
        f"Password changed. All your sessions{' and API keys' if end_keys else ''} were revoked; run `qaexchange "
        "login` again."
    )
    if keys:
        return f"{message} These API keys remain valid: {', '.join(keys)}. Revoke one with `qaexchange key revoke`."
    if keys is None and not end_keys:
        return f"{message} API keys remain valid; see `qaexchange key list`."
    return message


@subcommand(app, ROW)
def list_(
    client: SyncClient,
    status: Annotated[
        Literal["active", "frozen", "deleted"] | None, typer.Option(help="Show only users with this status.")
    ] = None,
    limit: Limit = 50,
) -> Any:
    """List all users."""
    return pages(client.users, limit, status=status)


@subcommand(app)
def show(client: SyncClient, user: UserArgument) -> Any:
    """Show a user."""
    return client.user(_id(client, user))


@subcommand(app)
def roles(client: SyncClient, user: UserArgument, roles: RolesArgument) -> Any:
    """Replace a user's roles. The user must log in again."""
    return _reported(user, OwnPassword(client).send(client.set_roles, _id(client, user), roles))


@subcommand(app)
def freeze(client: SyncClient, user: UserArgument, reason: Reason = "") -> Any:
    """Freeze a user: revoke all sessions and block logins."""
    return _reported(user, client.freeze_user(_id(client, user), reason=reason))


@subcommand(app)
def stop(client: SyncClient, user: UserArgument, reason: Reason = "") -> Any:
    """Freeze a user, block closing orders too, and cancel all orders and conditional orders."""
    stopped = client.stop_user(_id(client, user), reason=reason)
    _warn_of_suspended(user, stopped.suspended_keys)
    return stopped


@subcommand(app)
def unfreeze(client: SyncClient, user: UserArgument, reason: Reason = "") -> Any:
    """Unfreeze a frozen or stopped user."""
    return _reported(user, client.unfreeze_user(_id(client, user), reason=reason))


@subcommand(app)
def unlock(client: SyncClient, user: UserArgument) -> Any:
    """Let a user log in again at once, after too many wrong passwords caused a login delay."""
    return client.lift_delays(_id(client, user))


@subcommand(app)
def reset_password(client: SyncClient, user: UserArgument) -> Any:
    """Set a new password for a user (administrators only)."""
    user_id, new_password = _id(client, user), ask_password("new password", new=True)
    return _reported(user, OwnPassword(client).send(client.reset_password, user_id, new_password))


@subcommand(app, "key_id name scopes suspended? addresses? expires_at_ns created_at_ns??")
def keys(client: SyncClient, user: UserArgument) -> Any:
    """List a user's API keys, without their secrets."""
    return client.user_keys(_id(client, user))


@subcommand(app)
def issue_key(
    client: SyncClient,
    user: UserArgument,
    name: KeyName,
    scope_names: Scopes = None,
    days: Days = 0,
    address: Addresses = None,
) -> Any:
    """Issue an API key for a customer who has no password. It replaces the customer's key of the same name.

    Set QAEXCHANGE_TOKEN to an API key with the scope `manage`, because a login cannot issue keys.
    """
    scopes = cast(list[Scope], scope_names or ["read", "trade"])
    return client.issue_key(_id(client, user), name, scopes=scopes, days=days, addresses=address or ())


@subcommand(app)
def revoke_key(client: SyncClient, user: UserArgument, key: KeyArgument, revoke_issued: RevokeIssued = False) -> Any:
    """Revoke one of a user's API keys."""
    return client.revoke_user_key(_id(client, user), key, revoke_issued=revoke_issued or None)


@subcommand(app)
def take_over_keys(client: SyncClient, user: UserArgument) -> Any:
    """Take over all keys that an administrator has issued to customers. Suspended keys work again."""
    return OwnPassword(client).send(client.take_over_keys, _id(client, user))


@subcommand(app)
def revoke_issued_keys(client: SyncClient, user: UserArgument) -> Any:
    """Revoke all keys that an administrator has issued to customers."""
    return client.revoke_issued_keys(_id(client, user))


@subcommand(app, "session_id began_at_ns address client new_address key_id")
def sessions(client: SyncClient, user: UserArgument) -> Any:
    """List a user's login sessions, newest first."""
    return client.user_sessions(_id(client, user))


@subcommand(app)
def revoke_session(
    client: SyncClient,
    user: UserArgument,
    session_id: Annotated[str, typer.Argument(metavar="ID", help="Session id, as shown by `user sessions`.")],
) -> Any:
    """Revoke one of a user's login sessions."""
    return client.revoke_user_session(_id(client, user), session_id)


@subcommand(app)
def disable_second_factor(client: SyncClient, user: UserArgument) -> Any:
    """Disable two-factor authentication for a user who lost the authenticator app and the recovery codes."""
    return OwnPassword(client).send(client.disable_user_second_factor, _id(client, user))


@subcommand(app)
def delete(client: SyncClient, user: UserArgument) -> Any:
    """Permanently delete a user and the user's accounts, which must be empty."""
    return _reported(user, client.delete_user(_id(client, user)))


IMPORTED: Final = "line username real_name! user_id account_name account_id money new"
subcommand(app, IMPORTED, timeout_s=60.0)(user_import.import_)
