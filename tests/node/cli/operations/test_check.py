"""`qaexchange check` reports the errors that `serve` would, without starting anything."""

from __future__ import annotations

from pathlib import Path

import pytest

from node.cli import main
from node.host.config.loader import check_config, load_config
from node.host.errors import ConfigError
from node.ops.local.ports import free_ports

ROOT = Path(__file__).parents[4]


@pytest.fixture
def text(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """The shipped cluster.toml with free ports, in an empty working directory."""
    monkeypatch.chdir(tmp_path)
    for name in ("QAEXCHANGE_CONFIG", "QAEXCHANGE_DATA_DIR", "QAEXCHANGE_JWT_KEYS", "QAEXCHANGE_LOG_LEVEL"):
        monkeypatch.delenv(name, raising=False)
    text = (ROOT / "cluster.toml").read_text("utf-8")
    ports = free_ports(6)
    for number, known in enumerate((7101, 7102, 7103, 8101, 8102, 8103)):
        text = text.replace(f":{known}", f":{ports[number]}")
    return text


def test_check_passes_after_init(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    Path("cluster.toml").write_text(text, "utf-8")
    assert main(["check"]) == 2
    reported = capsys.readouterr().out
    assert "SHFE.cu" in reported and "run `qaexchange init` once" in reported
    assert [path.name for path in Path().iterdir()] == ["cluster.toml"], "nothing is made"
    assert main(["init"]) == 0
    capsys.readouterr()
    assert main(["check"]) == 0
    assert "Able to start here: n1, n2, n3." in capsys.readouterr().out
    Path("data/n2/identity.json").unlink()
    assert main(["check"]) == 0 and "not here: n2: " in capsys.readouterr().out
    assert main(["check", "--node", "n2"]) == 2
    assert main(["check", "cluster.toml", "--node", "n9"]) == 2


def test_all_errors_are_reported_starting_with_the_one_serve_raises(
    text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    wrong = text.replace("heartbeat_ms = 40 ", "heartbeat_ms = 1 ").replace("[demo]", "[demo]\ntradrs = 3")
    wrong = wrong.replace('level = "INFO"', 'level = "LOUD"').replace('raft = "127.0.0.1:', 'raft = "', 1)
    Path("cluster.toml").write_text(wrong, "utf-8")
    assert main(["check"]) == 2
    reported = capsys.readouterr().out
    with pytest.raises(ConfigError) as refused:
        load_config()
    assert reported.splitlines()[0] == f"error: {refused.value}"
    for part in ("nodes[0].raft = ", "heartbeat_ms = 1: must be >= 5", "did you mean traders?", "one of DEBUG, ERROR"):
        assert part in reported


def test_errors_in_several_tables_are_reported_together(text: str) -> None:
    wrong = text.replace("election_min_ms = 300", "election_min_ms = 100").replace(
        "price_tick = 10 ", "price_tick = 3 "
    )
    Path("cluster.toml").write_text(wrong.replace("pre_settlement = 520\n", "pre_settlement = 520.05\n"), "utf-8")
    config, errors = check_config()
    assert config is None
    assert [str(error).split(": ")[1].split(" = ")[0] for error in errors] == [
        "raft.election_min_ms",
        "contracts[0] (SHFE.cu).pre_settlement",
        "contracts[4] (INE.sc).pre_settlement",
    ]


def test_enum_values_are_case_insensitive(text: str) -> None:
    Path("cluster.toml").write_text(text.replace('"INFO"', '"debug"').replace('links = "mutual"', 'links = "Mutual"'))
    config = load_config()
    assert (config.log_level, config.tls.links) == ("DEBUG", "mutual")


@pytest.mark.parametrize(
    ("encoding", "ending", "says"),
    [
        ("utf-8-sig", "\r\n", ""),
        ("utf-8", "\r", ""),
        ("gbk", "\n", "save it as UTF-8"),
        ("utf-16", "\r\n", "UTF-16"),
        ("utf-16-le", "\n", "UTF-16"),
    ],
)
def test_file_encodings_are_accepted_or_named_in_the_error(text: str, encoding: str, ending: str, says: str) -> None:
    Path("plain.toml").write_text(text, "utf-8")
    Path("cluster.toml").write_bytes(text.replace("\n", ending).encode(encoding))
    config, errors = check_config()
    if says:
        assert config is None and says in str(errors[0])
    else:
        assert config is not None and config.instruments == load_config(Path("plain.toml")).instruments


def test_expired_instrument_is_a_warning(text: str, capsys: pytest.CaptureFixture[str]) -> None:
    old = '[[instruments]]\ninstrument_id = "CFFEX.IF2001"\nproduct = "IF"\npre_settlement = 3800\n'
    old += "expiry_day = 2020-01-02\n"
    Path("cluster.toml").write_text(text + old)
    main(["check"])
    assert "warning: instruments[1] (CFFEX.IF2001).expiry_day = 2020-01-02: is in the past" in capsys.readouterr().out


def test_tracing_endpoint_is_validated_and_needs_its_packages(
    text: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("cluster.toml").write_text(text.replace('endpoint = ""', 'endpoint = "http://127.0.0.1:4318"'))
    for missing in (True, False):
        monkeypatch.setattr("node.server.observability.tracing.missing", lambda missing=missing: missing)
        main(["check"])
        assert ("qaexchange[tracing]" in capsys.readouterr().out) == missing
    Path("cluster.toml").write_text(text.replace('endpoint = ""', 'endpoint = "127.0.0.1:4318"'))
    assert (
        main(["check"]) == 2
        and "tracing.endpoint = '127.0.0.1:4318': must be an address like" in capsys.readouterr().out
    )


@pytest.mark.parametrize("value", ['"memory"', '"/dev/shm/\\u0000"', "true", f'"/{"x" * 200}"'])
def test_invalid_shared_memory_path_is_rejected(text: str, capsys: pytest.CaptureFixture[str], value: str) -> None:
    Path("cluster.toml").write_text(text.replace('shared_memory = ""', f"shared_memory = {value}"))
    assert main(["check"]) == 2
    reported = capsys.readouterr().out
    assert "api.shared_memory = " in reported
    assert any(allowed in reported for allowed in ("must be the full path of a directory", "a string", "length <= 200"))
