"""The async client of the commands that follow the exchange over a socket."""

from __future__ import annotations

from qaexchange import SyncClient, TrioClient


def trio_client_like(client: SyncClient) -> TrioClient:
    """Return an async client with the same nodes and login, which saves its renewed tokens in the same way."""
    other = TrioClient(client.route.urls, ssl_context=client.ssl_context)
    other.session.access.renew_after = client.session.access.renew_after
    other.session.access.on_renewal = client.session.access.on_renewal
    other.use_token(client.token or "")
    return other
