"""API server certificates, from the cluster's CA or supplied by the operator, and the errors for invalid ones."""

from __future__ import annotations

import ssl
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from node.host.config.loader import ClusterConfig, load_config
from node.host.errors import SecretsError
from node.host.runtime.clock import SystemClock
from node.host.security import api_tls, certificates, client_tls

TEXT = '[cluster]\nid = "{id}"\n[[nodes]]\nname = "n1"\nraft = "127.0.0.1:7101"\napi = "{host}:8101"\n[tls]\n{tls}\n'
OWN = 'clients = "tls"\ncertificate = "shop.pem"\nkey = "shop.key"\n'


def configure(
    directory: Path, tls: str = 'clients = "tls"', host: str = "127.0.0.1", name: str = "shop"
) -> ClusterConfig:
    directory.mkdir(exist_ok=True)
    path = directory / "cluster.toml"
    path.write_text(TEXT.format(id=name, host=host, tls=tls))
    return load_config(path, {})


class YearsAgo(SystemClock):
    """A clock set to the time when the cluster's first certificate was issued."""

    def wall_ns(self) -> int:
        return super().wall_ns() - 3 * 366 * 86_400 * 10**9


@pytest.fixture
def own(tmp_path: Path) -> ClusterConfig:
    """Return a cluster with a custom certificate from a CA that the system does not trust."""
    elsewhere = configure(tmp_path / "authority", host="shop.example")
    certificates.initialise(elsewhere)
    for name, source in (("shop.pem", "n1.pem"), ("shop.key", "n1.key"), ("ca.pem", "ca.pem")):
        (tmp_path / name).write_bytes((elsewhere.tls_dir / source).read_bytes())
        (tmp_path / name).chmod(0o600)
    return configure(tmp_path, OWN + 'authority = "ca.pem"', host="shop.example")


def refusal(config: ClusterConfig) -> str:
    with pytest.raises(SecretsError) as caught:
        api_tls.load(config, "n1")
    return str(caught.value).replace(str(config.path.parent), "")


def test_plain_http_is_the_default_and_needs_nothing(tmp_path):
    config = configure(tmp_path, "")
    assert config.nodes[0].api_url == "http://127.0.0.1:8101"
    assert api_tls.load(config, "n1") is None
    assert client_tls.trust(config).cert_store_stats()["x509"] == 0


def test_node_certificate_serves_the_api_and_names_its_host(tmp_path):
    for host in ("127.0.0.1", "[::1]", "trade.example.com"):
        config = configure(tmp_path / host[:4].strip("["), host=host)
        certificates.initialise(config)
        shown = api_tls.load(config, "n1")
        assert shown.context.minimum_version is ssl.TLSVersion.TLSv1_2
        assert shown.warning(SystemClock()) is None
        assert certificates.load(config, "n1"), "peer connections also accept it"
        assert config.nodes[0].api_url == config.members("n1")[0].api_url == f"https://{host}:8101"


def test_certificate_for_a_previous_address_is_rejected(tmp_path):
    certificates.initialise(configure(tmp_path))
    reported = refusal(configure(tmp_path, host="127.0.0.2"))
    assert reported.startswith("/data/secrets/tls/n1.pem: clients of 127.0.0.2 would reject it: IP address mismatch, ")
    assert "Run `qaexchange init --node n1` where ca.key is" in reported


def test_custom_certificate_is_presented_and_its_ca_trusted(own):
    shown = api_tls.load(own, "n1")
    assert shown.path == own.path.parent / "shop.pem"
    assert not certificates.initialised(own) and certificates.needed(own), "peer connections have their own certificate"


@pytest.mark.parametrize("days", [5, 5_000, -5])
def test_the_first_coming_expiry_in_the_file_counts(own, days):
    alone = api_tls.load(own, "n1")
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string("CN=intermediate")
    end = datetime.now(UTC).replace(microsecond=0) + timedelta(days=days)
    builder = x509.CertificateBuilder().subject_name(name).issuer_name(name).public_key(key.public_key())
    builder = builder.serial_number(1).not_valid_before(end - timedelta(days=6_000)).not_valid_after(end)
    alone.path.write_bytes(alone.files[0] + builder.sign(key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM))
    chain = api_tls.load(own, "n1")
    if days == 5:
        assert chain.expires == end and "An intermediate" in chain.warning(SystemClock())
    else:
        assert chain.expires == alone.expires and chain.warning(SystemClock()) is None


def test_certificate_is_reloaded_only_when_its_files_change(own, tmp_path):
    shown = api_tls.load(own, "n1")
    assert api_tls.load(own, "n1", shown) is shown
    elsewhere = configure(tmp_path / "authority", host="shop.example")
    certificates.issue(elsewhere, "n1")
    (tmp_path / "shop.pem").write_bytes((elsewhere.tls_dir / "n1.pem").read_bytes())
    with pytest.raises(SecretsError, match=r"shop\.key: does not belong to .*shop\.pem"):
        api_tls.load(own, "n1", shown)
    (tmp_path / "shop.key").write_bytes((elsewhere.tls_dir / "n1.key").read_bytes())
    assert api_tls.load(own, "n1", shown) is not shown


def test_certificate_that_clients_would_reject_fails_at_startup(own, tmp_path):
    assert "IP address mismatch" in (reported := refusal(configure(tmp_path, OWN + 'authority = "ca.pem"')))
    assert "Get a certificate for 127.0.0.1, or set the api address of n1 to a name in this certificate" in reported
    reported = refusal(configure(tmp_path, OWN, host="shop.example"))
    assert "unable to get local issuer certificate" in reported and "set [tls] authority to its certificate" in reported
    elsewhere = configure(tmp_path / "old", host="shop.example")
    certificates.initialise(elsewhere, YearsAgo())
    for name, source in (("shop.pem", "n1.pem"), ("shop.key", "n1.key"), ("ca.pem", "ca.pem")):
        (tmp_path / name).write_bytes((elsewhere.tls_dir / source).read_bytes())
    reported = refusal(own)
    assert reported.startswith(
        "/shop.pem: clients of shop.example would reject it: certificate has expired. Check this"
    )


def test_error_names_the_unusable_file(own, tmp_path):
    (tmp_path / "shop.key").chmod(0o644)
    assert refusal(own) == "/shop.key: mode 0644 gives other users access; run `chmod 600 /shop.key`"
    (tmp_path / "shop.key").unlink()
    assert refusal(own).startswith("/shop.key: missing; [tls] certificate and key")
    (tmp_path / "shop.key").touch(0o600)
    assert refusal(own).startswith("/shop.key: cannot be used with /shop.pem")
    (tmp_path / "ca.pem").write_text("nothing")
    with pytest.raises(SecretsError, match=r"ca\.pem: contains no PEM certificate"):
        client_tls.trust(own)
