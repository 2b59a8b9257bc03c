"""The cluster's CA and node certificates: creation, renewal, rotation and validation errors."""

from __future__ import annotations

import stat
import time
from datetime import timedelta
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import serialization

from consensus.network.tls import LinkSecurity
from node.cli import main
from node.cli.operations import up
from node.host.config.loader import ClusterConfig, load_config
from node.host.errors import SecretsError
from node.host.security import certificates, private_files, secrets

DAY_NS = 86_400 * 10**9
NODE = '[[nodes]]\nname = "n{0}"\nraft = "127.0.0.1:710{0}"\napi = "127.0.0.1:810{0}"\n'
TEXT = '[cluster]\nid = "t"\n' + "".join(map(NODE.format, (1, 2, 3)))


class FixedClock:
    """A fixed clock, `days` after the certificates were issued."""

    def __init__(self, days: float = 0) -> None:
        self._days = days

    def wall_ns(self) -> int:
        return int((20_000 + self._days) * DAY_NS)

    def monotonic_ns(self) -> int:
        return 0


def configure(directory: Path, text: str = TEXT) -> ClusterConfig:
    directory.mkdir(exist_ok=True)
    path = directory / "cluster.toml"
    path.write_text(text)
    return load_config(path, {})


@pytest.fixture
def config(tmp_path: Path) -> ClusterConfig:
    """Return a cluster whose certificates were issued on day 0."""
    config = configure(tmp_path)
    certificates.initialise(config, FixedClock())
    return config


@pytest.fixture
def refusal(config):
    """Return a function that gives the error of `load` for n1, and checks that it names the file."""

    def refusal(file: str, days: float = 1) -> str:
        with pytest.raises(SecretsError) as caught:
            certificates.load(config, "n1", FixedClock(days))
        reported = str(caught.value)
        assert reported.startswith(f"{config.tls_dir / file}: ")
        return reported.removeprefix(f"{config.tls_dir / file}: ")

    return refusal


def test_init_creates_private_certificates_that_openssl_accepts(config):
    names = {"ca.pem", "ca.key", *(f"n{i}.{kind}" for i in (1, 2, 3) for kind in ("pem", "key"))}
    assert {path.name for path in config.tls_dir.iterdir()} == names
    assert {stat.S_IMODE(path.stat().st_mode) for path in config.tls_dir.iterdir()} == {0o600}
    assert stat.S_IMODE(config.tls_dir.stat().st_mode) == 0o700
    for name in ("n1", "n2", "n3"):
        LinkSecurity(certificates.load(config, name, FixedClock()).files)


def test_ca_is_valid_for_ten_years_and_node_certificates_for_two(config):
    authority = x509.load_pem_x509_certificate((config.tls_dir / "ca.pem").read_bytes())
    assert authority.not_valid_after_utc - authority.not_valid_before_utc > timedelta(days=3_650)
    assert certificates.load(config, "n1", FixedClock()).days_left(FixedClock()) == 730
    assert certificates.load(config, "n1", FixedClock(700)).warning(FixedClock(700)) is None
    warning = certificates.load(config, "n1", FixedClock(701)).warning(FixedClock(701))
    assert "n1.pem: expires on 2026-10-04 00:00Z, in 29 days" in warning
    assert "Run `qaexchange init --node n1` where ca.key is" in warning


def test_no_certificate_outlives_its_ca(config):
    expires = certificates.issue(config, "n1", FixedClock(3_600))
    assert (expires - certificates.load(config, "n2", FixedClock(1)).expires).days == 3_652 - 730
    assert certificates.load(config, "n1", FixedClock(3_600)).days_left(FixedClock(3_600)) == 52


def test_plain_links_need_no_certificates(tmp_path):
    plain = configure(tmp_path, TEXT + '[tls]\nlinks = "plain"\n')
    assert certificates.load(plain, "n1") is None
    assert main(["init", "--config", str(plain.path)]) == 0
    assert not plain.tls_dir.exists()


def test_second_init_fails_and_changes_nothing(config):
    before = {path: path.read_bytes() for path in config.tls_dir.iterdir()}
    with pytest.raises(SecretsError, match=r"exists already; nothing was changed.*init --node NAME"):
        certificates.initialise(config)
    assert {path: path.read_bytes() for path in config.tls_dir.iterdir()} == before


def test_renewal_uses_a_new_key_and_leaves_other_nodes_unchanged(config):
    before = {path.name: path.read_bytes() for path in config.tls_dir.iterdir()}
    certificates.issue(config, "n1", FixedClock(100))
    after = {path.name: path.read_bytes() for path in config.tls_dir.iterdir()}
    assert {name for name in after if after[name] != before[name]} == {"n1.pem", "n1.key"}
    assert after.keys() == before.keys()
    assert stat.S_IMODE((config.tls_dir / "n1.key").stat().st_mode) == 0o600
    assert certificates.load(config, "n1", FixedClock(800)).days_left(FixedClock(800)) == 30


@pytest.mark.parametrize(("days", "renewed"), [(360, []), (370, ["n1", "n2", "n3"]), (800, ["n1", "n2", "n3"])])
def test_certificates_past_half_of_their_life_are_renewed(config, days, renewed):
    assert certificates.renew_old(config, FixedClock(days)) == renewed
    assert certificates.load(config, "n2", FixedClock(days)).days_left(FixedClock(days)) > 365


def test_certificates_that_end_with_their_ca_are_not_renewed_again(config):
    assert certificates.renew_old(config, FixedClock(3_600)) == ["n1", "n2", "n3"]
    assert certificates.renew_old(config, FixedClock(3_601)) == []


def test_old_certificates_stay_without_the_key_that_signed_them(config):
    certificates.rotate(config, FixedClock())  # ca.key is now that of a CA which the nodes may not trust yet
    assert certificates.renew_old(config, FixedClock(700)) == []
    (config.tls_dir / "ca.key").unlink()
    assert certificates.renew_old(config, FixedClock(700)) == []


def test_certificates_that_were_renewed_while_the_clock_was_ahead_are_renewed_again(config):
    certificates.renew_old(config, FixedClock(800))
    assert certificates.renew_old(config, FixedClock(10)) == ["n1", "n2", "n3"]
    assert certificates.load(config, "n1", FixedClock(10))


def test_old_certificates_stay_in_use_if_their_folder_is_read_only(config, monkeypatch):
    monkeypatch.setattr(private_files, "write_new", Mock(side_effect=OSError(30, "Read-only file system")))
    assert certificates.renew_old(config, FixedClock(400)) == []
    assert certificates.load(config, "n1", FixedClock(400))


def test_up_renews_expired_certificates_before_it_starts_the_nodes(tmp_path, monkeypatch, capsys):
    config = configure(tmp_path)
    assert main(["init", "--config", str(config.path)]) == 0
    later = FixedClock(time.time() / 86_400 - 20_000 + 800)
    monkeypatch.setattr(certificates, "SystemClock", lambda: later)
    monkeypatch.setattr("node.cli.operations.up._run", AsyncMock(return_value=0))
    monkeypatch.setattr("node.host.runtime.logs.configure", lambda *_: None)
    with up._alone(config.data_dir):  # a second `up` leaves the running one's files alone
        assert main(["up", "--config", str(config.path)]) != 0
    assert "Renewed" not in capsys.readouterr().out
    assert main(["up", "--config", str(config.path)]) == 0
    assert "Renewed the certificates of n1, n2, n3." in capsys.readouterr().out


def test_failed_renewal_keeps_the_old_certificate(config, monkeypatch):
    before = {path.name: path.read_bytes() for path in config.tls_dir.iterdir()}

    def full(self: Path, target: Path) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(Path, "replace", full)
    with pytest.raises(SecretsError, match="cannot be written: No space left on device"):
        certificates.issue(config, "n1", FixedClock())
    assert {path.name: path.read_bytes() for path in config.tls_dir.iterdir()} == before


def test_renewal_without_the_ca_key_explains_the_remedy(config):
    (config.tls_dir / "ca.key").unlink()
    with pytest.raises(SecretsError, match=r"ca\.key: missing; copy it here for this command only"):
        certificates.issue(config, "n1")
    assert certificates.load(config, "n1", FixedClock()), "a node does not need it"


@pytest.mark.parametrize("name", ["ca", "CA", "../n1", "", "n 1", "x" * 33])
def test_invalid_node_name_gets_no_certificate(config, name):
    with pytest.raises(SecretsError, match="invalid node name"):
        certificates.issue(config, name)


def test_with_two_cas_the_one_matching_the_key_signs_and_both_are_trusted(config, tmp_path):
    new = configure(tmp_path / "new")
    certificates.initialise(new, FixedClock())
    both = (config.tls_dir / "ca.pem").read_bytes() + (new.tls_dir / "ca.pem").read_bytes()
    for directory in (config.tls_dir, new.tls_dir):
        (directory / "ca.pem").write_bytes(both)
    assert certificates.load(config, "n1", FixedClock())
    certificates.issue(new, "n1", FixedClock())
    for kind in ("pem", "key"):
        (config.tls_dir / f"n1.{kind}").write_bytes((new.tls_dir / f"n1.{kind}").read_bytes())
    LinkSecurity(certificates.load(config, "n1", FixedClock()).files)


def test_ca_rotation_takes_three_steps_without_breaking_peer_connections(tmp_path, capsys):
    config = configure(tmp_path)
    certificates.initialise(config)
    stolen = {kind: (config.tls_dir / f"n3.{kind}").read_bytes() for kind in ("pem", "key")}
    command = ["rotate-keys", "--certificates", "--config", str(config.path)]

    def trusted() -> int:
        return (config.tls_dir / "ca.pem").read_bytes().count(b"BEGIN CERTIFICATE")

    def step() -> str:
        assert main(command) == 0
        for name in ("n1", "n2", "n3"):
            assert certificates.load(config, name), "the node's files must stay valid after each step"
        return capsys.readouterr().out

    old = (config.tls_dir / "n1.pem").read_bytes()
    assert "Copy ca.pem to every node" in step()
    assert trusted() == 2 and (config.tls_dir / "n1.pem").read_bytes() == old
    assert "n1, n2, n3: the new CA has signed a certificate for each" in step()
    assert trusted() == 2 and (config.tls_dir / "n1.pem").read_bytes() != old
    assert "removed the old CA" in step()
    assert trusted() == 1
    for kind, data in stolen.items():
        (config.tls_dir / f"n3.{kind}").write_bytes(data)
    with pytest.raises(SecretsError, match="was not issued by a CA"):
        certificates.load(config, "n3")


# --- refused --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("file", ["n1.pem", "n1.key"])
def test_missing_file_error_gives_the_command_to_run(config, refusal, file):
    (config.tls_dir / file).unlink()
    assert refusal(file).startswith("missing; Run `qaexchange init --node n1` where ca.key is, and give n1.pem")


def test_cluster_without_certificates_is_asked_to_run_init(tmp_path):
    with pytest.raises(SecretsError, match=r"tls/ca\.pem: missing; run `qaexchange init`"):
        certificates.load(configure(tmp_path), "n1")


def test_mismatched_key_is_rejected(config, refusal):
    (config.tls_dir / "n1.key").write_bytes((config.tls_dir / "n2.key").read_bytes())
    assert refusal("n1.key").startswith(f"does not belong to {config.tls_dir / 'n1.pem'}. Run `qaexchange init")


def test_another_nodes_files_are_rejected_with_both_names(config, refusal):
    for kind in ("pem", "key"):
        (config.tls_dir / f"n1.{kind}").write_bytes((config.tls_dir / f"n2.{kind}").read_bytes())
    assert refusal("n1.pem").startswith("is the certificate of qaexchange://t/n2, not of qaexchange://t/n1. Run")


def test_another_clusters_files_are_rejected(config, tmp_path):
    renamed = configure(tmp_path, TEXT.replace('id = "t"', 'id = "u"'))
    with pytest.raises(SecretsError, match=r"n1\.pem: is the certificate of qaexchange://t/n1, not of .*u/n1\. Run"):
        certificates.load(renamed, "n1", FixedClock())


def test_certificate_from_another_ca_is_rejected(config, refusal, tmp_path):
    other = configure(tmp_path / "other")
    certificates.initialise(other, FixedClock())
    (config.tls_dir / "ca.pem").write_bytes((other.tls_dir / "ca.pem").read_bytes())
    assert refusal("n1.pem").startswith(f"was not issued by a CA in {config.tls_dir / 'ca.pem'}; use the ca.pem")


@pytest.mark.parametrize(
    ("days", "expected"),
    [
        (731, "expired on 2026-10-04 00:00Z. Run `qaexchange init --node n1`"),
        (-2, "is not valid before 2024-10-03 00:00Z, but this machine's time is 2024-10-02 00:00Z; set its clock"),
    ],
)
def test_expired_or_not_yet_valid_certificate_is_rejected_with_the_date(refusal, days, expected):
    assert refusal("n1.pem" if days > 0 else "ca.pem", days).startswith(expected)


@pytest.mark.parametrize("mode", [0o640, 0o604])
def test_key_readable_by_others_is_rejected(config, refusal, mode):
    (config.tls_dir / "n1.key").chmod(mode)
    assert refusal("n1.key") == (
        f"mode {mode:04o} gives other users access; run `chmod 600 {config.tls_dir / 'n1.key'}`"
    )


@pytest.mark.parametrize(
    ("file", "expected"),
    [
        ("n1.pem", "contains no PEM certificate"),
        ("ca.pem", "contains no PEM certificate"),
        ("n1.key", "contains no usable private key (broken)"),
    ],
)
def test_file_with_other_content_is_rejected(config, refusal, file, expected):
    (config.tls_dir / file).write_text("something else\n")
    assert refusal(file).startswith(expected)


def test_encrypted_key_is_rejected_without_a_prompt(config, refusal):
    path = config.tls_dir / "n1.key"
    key = serialization.load_pem_private_key(path.read_bytes(), password=None)
    locked = serialization.BestAvailableEncryption(b"x")
    path.write_bytes(key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, locked))
    assert "it is encrypted, and a node cannot prompt for a password" in refusal("n1.key")


def test_node_certificate_is_rejected_as_a_ca(config, refusal):
    (config.tls_dir / "ca.pem").write_bytes((config.tls_dir / "n2.pem").read_bytes())
    assert refusal("ca.pem").startswith("the certificate of CN=t/n2 is not a CA certificate")


# --- the command ----------------------------------------------------------------------------------------------------


@pytest.fixture(autouse=True)
def clean_environment(monkeypatch):
    for key in ("CONFIG", "DATA_DIR", "JWT_KEYS", "LOG_LEVEL"):
        monkeypatch.delenv(f"QAEXCHANGE_{key}", raising=False)


def test_init_adds_only_the_missing_files_to_an_older_data_directory(tmp_path, capsys):
    config = configure(tmp_path)
    secrets.initialise(config)
    before = {path: path.read_bytes() for path in config.secrets_dir.iterdir()}
    assert main(["init", "--config", str(config.path)]) == 0
    assert {path: path.read_bytes() for path in before} == before
    reported = capsys.readouterr().out
    assert "ca.key is only needed to issue certificates: keep it off the nodes" in reported
    assert "password" not in reported
    assert certificates.load(config, "n3")
    assert main(["init", "--config", str(config.path)]) == 2


def test_init_node_renews_a_certificate_or_issues_one_for_an_unlisted_node(tmp_path, capsys):
    config = configure(tmp_path)
    assert main(["init", "--config", str(config.path)]) == 0
    old = (config.tls_dir / "n2.pem").read_bytes()
    capsys.readouterr()
    assert main(["init", "--node", "n2", "--config", str(config.path)]) == 0
    assert (config.tls_dir / "n2.pem").read_bytes() != old
    assert "issued n2.pem and n2.key" in capsys.readouterr().out
    assert main(["init", "--node", "n4", "--config", str(config.path)]) == 0
    assert "has no [[nodes]] table for n4 yet" in capsys.readouterr().out
    larger = configure(tmp_path, TEXT + "".join(map(NODE.format, (4, 5))))
    assert certificates.load(larger, "n4")


def test_serve_without_certificates_says_what_to_run(tmp_path, capsys):
    config = configure(tmp_path)
    secrets.initialise(config)
    assert main(["serve", "--node", "n1", "--config", str(config.path)]) == 2
    assert "ca.pem: missing; run `qaexchange init`" in capsys.readouterr().err
