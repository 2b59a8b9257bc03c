"""Secrets are created once, atomically and privately, and invalid ones are rejected."""

from __future__ import annotations

import json
import stat
from pathlib import Path

import bcrypt
import pytest
from bcrypt import gensalt

from node.cli import main
from node.host.config.loader import ClusterConfig, load_config
from node.host.errors import SecretsError
from node.host.security import secrets


@pytest.fixture
def config(tmp_path: Path) -> ClusterConfig:
    path = tmp_path / "cluster.toml"
    path.write_text('[cluster]\nid = "t"\n[[nodes]]\nname = "n1"\nraft = "127.0.0.1:7101"\napi = "127.0.0.1:8101"\n')
    return load_config(path, {})


def rewrite(path: Path, value: object) -> None:
    path.write_text(value if isinstance(value, str) else json.dumps(value))


@pytest.mark.integration
def test_init_creates_private_files_and_a_password_that_matches_its_hash(config, monkeypatch):
    monkeypatch.setattr(bcrypt, "gensalt", gensalt)  # undo the cheap hashing that other tests use
    assert not secrets.initialised(config)
    password = secrets.initialise(config)
    assert secrets.initialised(config)
    for name in ("jwt.json", "admin.json"):
        assert stat.S_IMODE((config.secrets_dir / name).stat().st_mode) == 0o600
        assert password not in (config.secrets_dir / name).read_text()
    assert stat.S_IMODE(config.secrets_dir.stat().st_mode) == 0o700
    administrator = secrets.load_administrator(config)
    assert administrator.username == "admin"
    assert bcrypt.checkpw(password.encode(), administrator.password_hash.encode())
    assert administrator.password_hash.startswith("$2b$12$")


def test_the_keys_are_random_and_long_enough(config, tmp_path):
    secrets.initialise(config)
    keys = secrets.load_signing_keys(config)
    assert list(keys.keys) == [keys.active]
    assert len(keys.keys[keys.active]) == 32
    (config.secrets_dir).rename(tmp_path / "old")
    secrets.initialise(config)
    assert secrets.load_signing_keys(config).keys != keys.keys


def test_init_never_replaces_secrets(config):
    secrets.initialise(config)
    before = (config.secrets_dir / "jwt.json").read_bytes()
    with pytest.raises(SecretsError, match="exists already"):
        secrets.initialise(config)
    assert (config.secrets_dir / "jwt.json").read_bytes() == before
    assert [path.name for path in config.data_dir.iterdir()] == ["secrets"]


def test_failed_init_leaves_no_files(config):
    config.data_dir.write_text("a file where the directory should be")
    with pytest.raises(SecretsError, match="cannot be created"):
        secrets.initialise(config)
    assert config.data_dir.read_text() == "a file where the directory should be"


def test_missing_secrets_say_what_to_run(config):
    with pytest.raises(SecretsError, match=r"jwt\.json: missing; run `qaexchange init`"):
        secrets.load_signing_keys(config)
    with pytest.raises(SecretsError, match=r"admin\.json: missing; run `qaexchange init`"):
        secrets.load_administrator(config)


@pytest.mark.parametrize("mode", [0o640, 0o604, 0o666, 0o660])
def test_secret_accessible_to_others_is_rejected(config, mode):
    secrets.initialise(config)
    (config.secrets_dir / "jwt.json").chmod(mode)
    with pytest.raises(SecretsError, match=rf"mode {mode:04o} gives other users access; run `chmod 600"):
        secrets.load_signing_keys(config)


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ("{", "truncated"),
        ({"active": "a"}, "missing required field `keys`"),
        ({"active": "a", "keys": {}, "more": 1}, "unknown key more; a later release of qaexchange is needed, this is"),
        (
            {"active": "a", "keys": {}, "zone": 1, "needs": "9.1"},
            "unknown key zone; release 9.1 of qaexchange or a later",
        ),
        ({"active": "a", "keys": {}}, "has 0 signing keys; 1 to 2 are allowed"),
        ({"active": "a", "keys": {str(i): "A" * 43 for i in range(3)}}, "has 3 signing keys"),
        ({"active": "a", "keys": {"b": "A" * 43}}, "active = 'a' is not one of the file's key ids (b)"),
        ({"active": "a", "keys": {"a": "A" * 42}}, "keys.a has 31 bytes; HS256 needs at least 32"),
        ({"active": "a", "keys": {"a": "!" * 43}}, "keys.a is not base64url"),
        ({"active": "a", "keys": {"a": ""}}, "keys.a has 0 bytes"),
        (" " * 70_000, "larger than 65536 bytes"),
    ],
)
def test_invalid_keys_are_rejected_without_being_printed(config, content, expected):
    secrets.initialise(config)
    rewrite(config.secrets_dir / "jwt.json", content)
    with pytest.raises(SecretsError) as caught:
        secrets.load_signing_keys(config)
    assert expected in str(caught.value)
    assert "AAAA" not in str(caught.value)


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        ({"username": "", "password_hash": "x"}, "username is empty"),
        ({"username": "admin", "password_hash": "plain"}, "password_hash is not a bcrypt hash"),
        ({"username": "admin"}, "missing required field `password_hash`"),
    ],
)
def test_invalid_administrator_file_is_rejected(config, content, expected):
    secrets.initialise(config)
    rewrite(config.secrets_dir / "admin.json", content)
    with pytest.raises(SecretsError) as caught:
        secrets.load_administrator(config)
    assert expected in str(caught.value)


def test_two_keys_are_loaded_and_the_active_one_signs(config):
    secrets.initialise(config)
    rewrite(config.secrets_dir / "jwt.json", {"active": "new", "keys": {"old": "A" * 43, "new": "B" * 43 + "="}})
    keys = secrets.load_signing_keys(config)
    assert keys.active == "new"
    assert set(keys.keys) == {"old", "new"}


def test_keys_are_read_from_a_custom_path(config, tmp_path):
    secrets.initialise(config)
    elsewhere = tmp_path / "keys.json"
    (config.secrets_dir / "jwt.json").rename(elsewhere)
    moved = load_config(config.path, {"QAEXCHANGE_JWT_KEYS": str(elsewhere)})
    assert secrets.load_signing_keys(moved).keys


@pytest.mark.parametrize("name", ["jwt.json", "admin.json"])
def test_secrets_from_a_later_release_stop_startup_and_rotation_without_changes(config, capsys, name):
    assert main(["init", "--config", str(config.path)]) == 0
    path = config.secrets_dir / name
    rewrite(path, json.loads(path.read_text()) | {"zone": "east", "needs": "9.1"})
    before = content(config.path.parent)
    capsys.readouterr()
    for command in (["serve", "--node", "n1"], ["rotate-keys"] if name == "jwt.json" else ["serve", "--node", "n1"]):
        assert main([*command, "--config", str(config.path)]) == 2
        assert f"{path}: unknown key zone; release 9.1 of qaexchange or a later one" in capsys.readouterr().err
        assert content(config.path.parent) == before


def content(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_secrets_do_not_show_in_a_repr(config):
    secrets.initialise(config)
    keys = secrets.load_signing_keys(config)
    assert repr(keys) == f"SigningKeys(active={keys.active!r})"
    assert "$2b$" not in repr(secrets.load_administrator(config))


def test_rotation_adds_then_activates_the_new_key_then_removes_the_old(config):
    secrets.initialise(config)
    old = secrets.load_signing_keys(config)
    assert "does not sign yet" in secrets.rotate(config)
    both = secrets.load_signing_keys(config)
    assert both.active == old.active and len(both.keys) == 2
    assert "signs" in secrets.rotate(config)
    signing = secrets.load_signing_keys(config)
    assert signing.active != old.active and signing.keys == both.keys
    assert f"removed key {old.active}" in secrets.rotate(config)
    assert secrets.load_signing_keys(config).keys == {signing.active: signing.keys[signing.active]}
