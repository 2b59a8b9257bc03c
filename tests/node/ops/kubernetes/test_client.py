"""Which API servers the Jobs trust, and which failures they retry."""

import ssl
from itertools import cycle

import pytest

from node.host.errors import OperatorError
from node.ops.kubernetes import client, prepare
from node.ops.kubernetes.client import ApiUnavailable, Kubernetes
from tests.authorities import server_context
from tests.node.ops.kubernetes.api_server import ApiServer, release
from tests.scripted_http import Response, scripted_server

QUICK = {"api": {"password_cost": 10}, "backup": {"to": "none"}}


@pytest.fixture
def first_request(tmp_path, monkeypatch):
    """Return a function that asks a server with this TLS context, from a pod that has the CA in `tmp_path`."""
    create_default_context = ssl.create_default_context

    def as_in_python_3_13(**options):
        context = create_default_context(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    def ask(tls):
        with scripted_server(Response(body='{"kind": "Pod"}'), tls=tls) as server:
            monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
            monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(server.server_port))
            return Kubernetes.in_pod().get("pods", "ours-0")

    monkeypatch.setattr(ssl, "create_default_context", as_in_python_3_13)
    monkeypatch.setattr(client, "ACCOUNT", tmp_path)
    (tmp_path / "namespace").write_text("trading")
    (tmp_path / "token").write_text("token")
    return ask


@pytest.mark.parametrize("lack", [{}, {"has_key_usage": False}, {"has_key_ids": False}], ids=str)
def test_the_cas_that_kubectl_accepts_are_accepted(first_request, tmp_path, lack):
    assert first_request(server_context(tmp_path, **lack)) == {"kind": "Pod"}


def test_a_server_of_another_ca_is_rejected(first_request, tmp_path):
    server_context(tmp_path)
    with pytest.raises(ApiUnavailable, match="CERTIFICATE_VERIFY_FAILED"):
        first_request(server_context(tmp_path / "other"))


@pytest.mark.parametrize("status", [429, 500, 503])
def test_prepare_finishes_although_every_request_fails_twice(status, tmp_path, monkeypatch):
    monkeypatch.setattr(client, "RETRY_PAUSE_S", 0)
    server = ApiServer()
    failures = cycle([True, True, False])
    server.fails = lambda path: next(failures)
    server.failure = status
    prepare.run(server.client, release(config=QUICK), tmp_path)
    assert {"secrets/ours-keys", "secrets/ours-nodes", "configmaps/ours-public"} <= server.objects.keys()


def test_a_rejected_request_is_not_retried(tmp_path):
    server = ApiServer()
    failures = iter([True])
    server.fails = lambda path: next(failures, False)
    server.failure = 403
    with pytest.raises(OperatorError, match="with 403"):
        prepare.run(server.client, release(config=QUICK), tmp_path)
