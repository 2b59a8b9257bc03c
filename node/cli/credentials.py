"""Authentication for client commands: chooses the credentials and opens a client to the cluster.

The first of these is used: `--as`, the token in $QAEXCHANGE_TOKEN, the login saved by `qaexchange login`, a prompt.
Cluster management commands also prompt for an administrator if the current user is not one.

With $QAEXCHANGE_URL, the client connects to that address, such as a proxy's, instead of the nodes in `cluster.toml`.
It then needs that file only for a saved login, or for the cluster's own CA.
"""

from __future__ import annotations

import hashlib
import io
import os
import ssl
import sys
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from getpass import GetPassWarning
from pathlib import Path
from typing import Final

import msgspec
import typer

from node.cli.cluster import RequestFailed, fetch_overview
from node.cli.saved_logins import state_dir
from node.host.config.loader import ClusterConfig, find_config, load_config
from node.host.config.schema import ADMIN_USERNAME
from node.host.errors import ConfigError, SecretsError
from node.host.security import client_tls, private_files
from node.host.status.cluster_status import explain
from qaexchange import (
    ClientError,
    ProtocolError,
    ServerError,
    SyncClient,
    Unauthenticated,
    Unavailable,
)
from qaexchange.access_token import claims_of
from qaexchange.models import Login
from qaexchange.route import normalise_url

TOKEN: Final = "QAEXCHANGE_TOKEN"  # noqa: S105 (the name of a variable)
URL: Final = "QAEXCHANGE_URL"
MANAGE_CLUSTER: Final = "ManageCluster"  # the permission that cluster management commands need
RENEW_AFTER: Final = 1 / 24  # of a saved token's life; early, because the next command may come only tomorrow
AS_ADMIN_HINT: Final = (
    f"Add `--as {ADMIN_USERNAME}` (or another authorized user); it prompts for the password and keeps your own login"
)


class SavedLogin(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A login to one cluster, as stored in its file (mode 0600). The password is never stored."""

    username: str
    token: str


@contextmanager
def connected(
    path: Path | None,
    *,
    known: bool = True,
    user: str | None = None,
    operates: bool = False,
    timeout_s: float = 10.0,
    first: str | None = None,
    has_id_option: bool = False,
) -> Iterator[SyncClient]:
    """Open an API client to the configured cluster. The URL `first`, if given, is tried before the configured nodes.

    If `known` is true, log in, as `user` if one is given. If `operates` is true, the user must have permission to
    manage the cluster. Raises ConfigError, and converts any ClientError inside the block to RequestFailed, whose
    advice names `--id` only with `has_id_option`.
    """
    url = chosen_url()
    is_named = path is not None or bool(os.environ.get("QAEXCHANGE_CONFIG"))
    if url is not None and not is_named and not find_config().exists():
        config = None
        urls = []
        trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    else:
        config = load_config(path)
        urls = [*([first] if first else []), *(node.api_url for node in config.nodes)]
        trust = client_tls.trust(config)
    if url is not None:
        urls = [url]
        trust.load_default_certs()  # a proxy's certificate may come from a public CA
    with SyncClient(urls, timeout_s=timeout_s, ssl_context=trust) as client:
        try:
            if known:
                authenticate(client, config, user, operates=operates)
            yield client
        except ClientError as error:
            raise RequestFailed(_error_message(error, config, user, has_id_option)) from error


def chosen_url() -> str | None:
    """Return $QAEXCHANGE_URL, if it is set. Raises ConfigError."""
    url = os.environ.get(URL)
    try:
        return normalise_url(url) if url else None
    except ValueError as error:
        raise ConfigError(f"${URL}: {error}") from None


def authenticate(
    client: SyncClient, config: ClusterConfig | None, user: str | None = None, *, operates: bool = False
) -> None:
    """Authenticate the client with the first available credentials. Raises SecretsError, ClientError, RequestFailed."""
    if user is not None:
        log_in(client, user, ask_password(f"password for {user}"))
        return
    token = os.environ.get(TOKEN)
    kept = None if token or config is None else load(config)
    if token or kept:
        if token:
            client.use_token(token)
        elif config is not None and kept is not None:
            use_saved(client, config, kept)
        if operates and MANAGE_CLUSTER not in (me := client.me()).permissions:
            _find_administrator(client, me.username)
        return
    try:
        name = typer.prompt("user name (run `qaexchange login` to stay logged in)", err=True)
        password = typer.prompt("password", hide_input=True, err=True)
    except typer.Abort:
        raise RequestFailed(f"not logged in; run `qaexchange login`, or set ${TOKEN}") from None
    log_in(client, name, password)


def use_saved(client: SyncClient, config: ClusterConfig, kept: SavedLogin) -> None:
    """Authenticate the client with the saved login, and save each renewal of its token."""
    client.session.access.renew_after = RENEW_AFTER
    client.session.access.on_renewal = partial(_save_renewal, config)
    client.use_token(kept.token)


def _save_renewal(config: ClusterConfig, token: str) -> None:
    """Save a renewed token, unless the user has logged out or in again since this command began."""
    with suppress(SecretsError, OSError):  # a read-only home must not fail the order that caused the renewal
        kept = load(config)
        if kept is None:
            return
        saved, renewed = claims_of(kept.token), claims_of(token)
        if saved is not None and renewed is not None and renewed.extends(saved):
            save_login(config, kept.username, token)


def _find_administrator(client: SyncClient, username: str) -> None:
    """Prompt for an administrator's login for this command, if stdin is a terminal. Raises RequestFailed."""
    text = f"this command needs an administrator, and {username} is not one"
    if sys.stdin is None or not sys.stdin.isatty():
        raise RequestFailed(f"{text}. {AS_ADMIN_HINT}")
    try:
        name = typer.prompt(f"{text}. For this command only, log in as", default=ADMIN_USERNAME, err=True)
        log_in(client, name, ask_password("password"))
    except typer.Abort:
        raise RequestFailed(f"{text}; nothing was done") from None


def log_in(client: SyncClient, name: str, password: str) -> Login:
    """Log in, prompting for a two-factor code if one is required. Raises ClientError."""
    try:
        return client.login(name, password)
    except Unauthenticated as error:
        if error.name != "SECOND_FACTOR_NEEDED":
            raise
    return client.login(name, password, code=ask_code())


def ask_code(what: str = "two-factor code") -> str:
    """Read a two-factor code from the next line of piped input, or prompt for it."""
    return _piped() or str(typer.prompt(what, err=True))


def ask_password(what: str, *, new: bool = False) -> str:
    """Read a password from the next line of piped input, or prompt for it (twice if `new`)."""
    with warnings.catch_warnings(action="ignore", category=GetPassWarning):  # there is no terminal and no input
        return _piped() or str(typer.prompt(what, hide_input=True, confirmation_prompt=new, err=True))


def _piped() -> str:
    """Return the next line of piped input, or an empty string if there is none."""
    if sys.stdin is None or sys.stdin.isatty() or sys.stdin.closed:
        return ""
    try:
        return sys.stdin.readline().rstrip("\r\n")
    except OSError:  # `nohup` makes standard input unreadable
        sys.stdin = io.StringIO()  # so that a prompt finds no input either
        return ""


def path_of(config: ClusterConfig) -> Path:
    """Return the path of the file that stores the login to this cluster. Its name includes a network address, because
    different clusters may have the same id.
    """
    if (url := chosen_url()) is not None:  # a token is sent only to the address that issued it
        return state_dir() / f"{config.id}-{hashlib.sha256(url.encode()).hexdigest()[:16]}.json"
    api = config.nodes[0].api
    return state_dir() / f"{config.id}-{api.host.replace(':', '_')}-{api.port}.json"


def save_login(config: ClusterConfig, username: str, token: str) -> Path:
    """Save a login and return its path. Raises SecretsError."""
    path = path_of(config)
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        private_files.replace(path.parent, {path.name: msgspec.json.encode(SavedLogin(username, token))})
    except OSError as error:
        raise SecretsError(f"{path}: cannot save the login: {error.strerror or error}") from error
    return path


def load(config: ClusterConfig) -> SavedLogin | None:
    """Return the saved login, if any. Raises SecretsError if the file is corrupt or readable by other users."""
    path = path_of(config)
    if not path.exists():
        return None
    try:
        return msgspec.json.decode(private_files.read(path, ""), type=SavedLogin)
    except msgspec.DecodeError as error:
        raise SecretsError(f"{path}: {error}; delete it, and log in again") from error


def forget(config: ClusterConfig) -> None:
    path_of(config).unlink(missing_ok=True)


def _error_message(error: ClientError, config: ClusterConfig | None, user: str | None, has_id_option: bool) -> str:
    """Return the error as one line, with a suggested remedy."""
    message = f"{error.message} ({error.name}, {error.code})" if error.code else error.message
    if error.may_have_run and not isinstance(error, ProtocolError):  # usually a wrong URL, and often a read
        advice = "check whether it was, with the matching `list` or `show` command, before you repeat it"
        if has_id_option and error.sent_id:
            advice = f"retry with --id {error.sent_id} so that it runs at most once"
        return f"{message}. The request may have been executed; {advice}"
    if error.name == "PERMISSION_DENIED" and user is None:
        kept = None if os.environ.get(TOKEN) or config is None else load(config)
        return f"{message}. {f'You are {kept.username}. ' if kept else ''}{AS_ADMIN_HINT}"
    if error.name == "LOGIN_FAILED":
        return (
            f"{message}. If the password is lost, an administrator can reset it (`qaexchange user reset-password`); "
            "reset an administrator's password on a node's machine (`qaexchange reset-admin-password`)"
        )
    if error.name in ("SECOND_FACTOR_NEEDED", "SECOND_FACTOR_WRONG"):
        return (
            f"{message}. If the authenticator app is lost, use a recovery code, or ask an administrator to disable "
            "two-factor authentication"
        )
    if isinstance(error, Unauthenticated):
        if os.environ.get(TOKEN):
            return f"{message}; ${TOKEN} is not valid for this cluster, or has expired"
        return f"{message}; run `qaexchange login`"
    if isinstance(error, Unavailable) and config is not None and chosen_url() is None:
        overview = fetch_overview(config)
        message = f"{message}. {explain(overview)}"
        if not overview.views and all(node.api.is_loopback for node in config.nodes):
            message += ". If the exchange is not running, start it with `qaexchange up`"
        return message
    return f"{message}; request {error.request_id}" if isinstance(error, ServerError) else message
