"""`init` and `up` write the default `cluster.toml` only where no cluster exists yet."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.cli import main
from node.host.config import default as config_default
from node.host.config.loader import load_config

ROOT = Path(__file__).parents[4]


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty working directory."""
    monkeypatch.chdir(tmp_path)
    for name in ("QAEXCHANGE_CONFIG", "QAEXCHANGE_DATA_DIR"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


def test_init_writes_the_default_file_and_secrets(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["init"]) == 0
    assert f"Created {directory}/cluster.toml" in capsys.readouterr().out
    assert (directory / "cluster.toml").read_text() == (ROOT / "cluster.toml").read_text()
    assert load_config().secrets_dir.is_dir()


def test_existing_file_is_kept(directory: Path, capsys: pytest.CaptureFixture[str]) -> None:
    own = (ROOT / "cluster.toml").read_text().replace('id = "local"', 'id = "mine"')
    (directory / "cluster.toml").write_text(own)
    assert main(["init"]) == 0
    assert "cluster.toml" not in capsys.readouterr().out
    assert (directory / "cluster.toml").read_text() == own


@pytest.mark.parametrize("words", [["init"], ["up"]])
def test_default_file_is_not_written_next_to_existing_secrets(
    words: list[str], directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (directory / "data/secrets").mkdir(parents=True)
    assert main(words) == 2
    assert "cluster.toml: no such file" in capsys.readouterr().err
    assert not (directory / "cluster.toml").exists()


@pytest.mark.parametrize(
    "words",
    [["init", "--config", "other.toml"], ["up", "--config", "other.toml"], ["init", "--node", "n4"], ["status"]],
)
def test_default_file_is_not_written_for_a_named_config_or_other_commands(
    words: list[str], directory: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(words) == 2
    assert "no such file" in capsys.readouterr().err
    assert list(directory.iterdir()) == []


def test_a_file_named_by_the_environment_is_not_written(
    directory: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("QAEXCHANGE_CONFIG", "other.toml")
    assert main(["up"]) == 2
    assert "other.toml: no such file" in capsys.readouterr().err
    assert list(directory.iterdir()) == []


def test_unwritable_directory_is_reported(
    directory: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("node.ops.local.layout.check_free", lambda *_: None)  # a developer's own `up` may be running
    directory.rmdir()
    assert main(["up"]) == 2
    assert "cluster.toml: cannot be written: No such file or directory" in capsys.readouterr().err


def test_packaged_file_takes_precedence_over_the_checkout(directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (directory / "node").mkdir()
    monkeypatch.setattr(config_default, "_HERE", directory / "node")
    assert config_default.path() == directory / "cluster.toml"
    (directory / "node/cluster.toml").touch()
    assert config_default.path() == directory / "node/cluster.toml"
