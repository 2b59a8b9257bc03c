"""`qaexchange login`, `logout` and `whoami`."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

import typer

from node.cli import credentials
from node.cli.cluster import RequestFailed
from node.cli.credentials import ask_password
from node.cli.output import show
from node.host.config.loader import load_config
from node.host.errors import SecretsError
from qaexchange import Forbidden, Unauthenticated


def login(path: Path | None, name: str | None) -> None:
    """Log in with a password from a prompt or a pipe, and save the token. Raises RequestFailed or SecretsError."""
    config = load_config(path)
    with credentials.connected(path, known=False) as client:
        username = name or typer.prompt("user name", err=True)
        with suppress(SecretsError):  # the file is about to be replaced
            if (kept := credentials.load(config)) is not None:
                client.use_token(kept.token)  # exempts a returning user from delays caused by others' failures
        user = credentials.log_in(client, username, ask_password("password"))
        file = credentials.save_login(config, username, user.token)
    typer.echo(f"Logged in as {username} ({user.user_id}), {', '.join(user.roles)}. The login is saved in {file}.")
    if os.environ.get(credentials.TOKEN):
        typer.echo(f"Commands use ${credentials.TOKEN} instead of this login, until you unset that variable.")
    if user.password_given:
        typer.echo("Your password was set by someone else. Change it with `qaexchange user password`.")
    if "Admin" in user.roles and user.second_factor != "set":
        typer.echo("Protect this administrator with two-factor authentication: `qaexchange second-factor enable`.")


def logout(path: Path | None) -> None:
    """Revoke all of the current user's tokens and delete the saved login. Raises RequestFailed."""
    config = load_config(path)
    if (kept := credentials.load(config)) is None:
        if os.environ.get(credentials.TOKEN):
            raise RequestFailed(
                f"no login is saved, and ${credentials.TOKEN} was not revoked. To revoke your sessions, unset it, "
                "run `qaexchange login` and then `qaexchange logout`"
            )
        raise RequestFailed("you are not logged in to this cluster")
    with credentials.connected(path) as client:
        try:
            with suppress(Forbidden):
                client.me()  # a logout that is retried takes a rejected token for the effect of its first attempt
            client.logout()
        except Forbidden as error:
            raise RequestFailed(f"{error.message}. An API key cannot log out; unset ${credentials.TOKEN}") from error
        except Unauthenticated as error:
            credentials.forget(config)
            unset = f"unset ${credentials.TOKEN}, " if os.environ.get(credentials.TOKEN) else ""
            raise RequestFailed(
                f"no session was revoked: {error.message}. The saved login is deleted. To revoke your other sessions, "
                f"{unset}run `qaexchange login {kept.username}` and then `qaexchange logout`"
            ) from error
    credentials.forget(config)
    typer.echo("Logged out on all nodes. A program that has your password can log in again.")
    if os.environ.get(credentials.TOKEN):
        typer.echo(f"That applies to the user of ${credentials.TOKEN}. The saved login of {kept.username} is deleted.")


def whoami(path: Path | None, *, as_json: bool) -> None:
    with credentials.connected(path) as client:
        show(client.me(), ("username", "user_id", "roles", "accounts"), as_json=as_json)
