"""systemd integration: `qaexchange service`, readiness notification and journal logging."""

from __future__ import annotations

import io
import json
import logging
import os
import pwd
import shutil
import signal
import socket
import subprocess
from pathlib import Path

import pytest

from node.cli import main
from node.host.config.loader import load_config
from node.host.runtime import logs, sd_notify
from node.ops.install import systemd_unit
from node.ops.local.cluster import LocalCluster

ME = "nobody" if os.geteuid() == 0 else pwd.getpwuid(os.geteuid()).pw_name
UNIT = "qaexchange-n1.service"


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A cluster in a directory whose name needs quoting. Units are written to `units`."""
    directory = tmp_path / "our 100% $HOME"
    LocalCluster.temporary(directory, 1)
    monkeypatch.chdir(directory)
    for name in ("QAEXCHANGE_CONFIG", "QAEXCHANGE_DATA_DIR", "QAEXCHANGE_JWT_KEYS", "QAEXCHANGE_LOG_LEVEL"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / "units").mkdir()
    return tmp_path


def install(cluster: Path, *more: str) -> int:
    return main(["service", "install", "--node", "n1", "--user", ME, "--directory", str(cluster / "units"), *more])


def test_install_show_and_uninstall(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    unit = cluster / "units" / UNIT
    assert install(cluster) == 0
    assert "is new" in capsys.readouterr().out
    assert unit.stat().st_mode & 0o777 == 0o644
    assert install(cluster) == 0
    assert "already up to date" in capsys.readouterr().out
    assert main(["service", "show", "--node", "n1", "--user", ME]) == 0
    assert capsys.readouterr().out == unit.read_text()

    unit.write_text("[Service]\nExecStart=/bin/true\n")
    assert install(cluster) == 1
    assert "Use --replace to overwrite it" in capsys.readouterr().err and "bin/true" in unit.read_text()
    assert main(["service", "uninstall", "--node", "n1", "--directory", str(unit.parent)]) == 1
    assert "was not created by" in capsys.readouterr().err and unit.exists()
    assert install(cluster, "--replace") == 0

    (unit.parent / "multi-user.target.wants").mkdir()
    enabled = unit.parent / "multi-user.target.wants" / UNIT
    enabled.symlink_to(unit)
    assert main(["service", "uninstall", "--node", "n1", "--directory", str(unit.parent)]) == 1
    assert f"systemctl disable --now {UNIT}" in capsys.readouterr().err and unit.exists()
    enabled.unlink()
    assert main(["service", "uninstall", "--node", "n1", "--directory", str(unit.parent)]) == 0
    assert not unit.exists() and Path("data/n1").exists()
    assert main(["service", "uninstall", "--node", "n1", "--directory", str(unit.parent)]) == 1


@pytest.mark.parametrize(
    ("user", "says"), [("root", "an unprivileged user"), ("nobody-of-this-name", "useradd --system")]
)
def test_root_or_unknown_user_is_rejected(
    cluster: Path, capsys: pytest.CaptureFixture[str], user: str, says: str
) -> None:
    words = ["service", "install", "--node", "n1", "--user", user, "--directory", str(cluster / "units")]
    assert main(words) == 1
    assert says in capsys.readouterr().err and list((cluster / "units").iterdir()) == []


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to install for another user")
def test_files_that_the_user_cannot_access_are_reported(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert install(cluster) == 0
    reported = capsys.readouterr().out
    assert "The service cannot start yet: " in reported and "chown -R nobody '" in reported
    assert systemd_unit.obstacles(load_config(), "n1", "root") == []
    for path in (cluster / "our 100% $HOME" / "data").rglob("*"):
        os.chown(path, pwd.getpwnam(ME).pw_uid, -1)
    cluster.chmod(0o700)
    found = systemd_unit.obstacles(load_config(), "n1", ME)
    assert [text for text in found if "cluster.toml: " in text and "has permissions that exclude this user" in text]
    assert not [text for text in found if "chown" in text]


@pytest.mark.skipif(shutil.which("systemd-analyze") is None, reason="systemd is not installed")
def test_unit_passes_systemd_verify_and_security_checks(cluster: Path) -> None:
    assert install(cluster) == 0
    unit = cluster / "units" / UNIT
    found = subprocess.run(["systemd-analyze", "verify", unit], capture_output=True, text=True, timeout=60)
    assert found.returncode == 0 and "ignoring" not in found.stderr, found.stderr
    directory = str(load_config().node_dir("n1")).replace("%", "%%")
    assert f'ReadWritePaths="{directory}"' in unit.read_text()
    judged = subprocess.run(
        ["systemd-analyze", "security", "--offline=yes", "--threshold=25", unit],
        capture_output=True,
        text=True,
        timeout=60,
    )
    if "unrecognized option" not in judged.stderr:
        assert judged.returncode == 0, judged.stdout


def test_low_ports_and_home_directories_relax_only_their_own_restriction(
    cluster: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    usual = systemd_unit.text_of(load_config(), "n1", ME)
    assert "\nCapabilityBoundingSet=\n" in usual and "\nEnvironment=" not in usual
    config = Path("cluster.toml")
    port = load_config().node("n1").api.port
    config.write_text(config.read_text().replace(f":{port}", ":443"))
    at_home = systemd_unit.HOMES[0] / "ada/data"
    monkeypatch.setenv("QAEXCHANGE_DATA_DIR", str(at_home))
    found = systemd_unit.text_of(load_config(), "n1", ME)
    assert "\nAmbientCapabilities=CAP_NET_BIND_SERVICE\n" in found and "\nProtectHome=read-only\n" in found
    assert f'\nEnvironment="QAEXCHANGE_DATA_DIR={at_home}"\n' in found


@pytest.mark.parametrize("abstract", [False, True])
def test_notifications_are_sent_as_datagrams(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, abstract: bool) -> None:
    name = f"@{tmp_path.name}-{os.getpid()}" if abstract else str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(name.replace("@", "\0") if abstract else name)
        listener.settimeout(10)
        monkeypatch.setenv("NOTIFY_SOCKET", name)
        sd_notify.ready("n1 serves\nMAINPID=1")
        assert listener.recv(4_096) == b"READY=1\nSTATUS=n1 serves MAINPID=1\n", (
            "a text cannot begin a field of its own"
        )
        sd_notify.stopping("")
        assert listener.recv(4_096) == b"STOPPING=1\nSTATUS=\n"


def test_notify_is_silent_without_systemd_and_logs_a_missing_socket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.delenv("NOTIFY_SOCKET", raising=False)
    sd_notify.ready("")
    assert caplog.records == []
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "gone"))
    sd_notify.ready("")
    assert "could not send READY=1 to systemd" in caplog.text


def test_node_notifies_ready_and_stopping(tmp_path: Path, qaexchange: Path) -> None:
    cluster = LocalCluster.temporary(tmp_path, 1, log={"format": "json"})
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(str(tmp_path / "notify"))
        listener.settimeout(120)
        process = subprocess.Popen(
            [qaexchange, "serve", "--node", "n1", "--config", str(cluster.config.path)],
            env={**os.environ, "NOTIFY_SOCKET": str(tmp_path / "notify")},
            stderr=subprocess.PIPE,
            text=True,
        )
        try:
            address = cluster.config.node("n1").api
            assert listener.recv(4_096).startswith(b"READY=1\nSTATUS=n1 of ")
            socket.create_connection((address.host, address.port), timeout=10).close()
            process.send_signal(signal.SIGTERM)
            assert listener.recv(4_096) == b"STOPPING=1\nSTATUS=shutting down\n"
            _, written = process.communicate(timeout=60)
        finally:
            process.kill()
    assert process.returncode == 0
    lines = [json.loads(line) for line in written.splitlines()]
    assert {"time", "level", "node", "event", "logger"} <= lines[0].keys() and lines[-1]["event"] == "stopped"


@pytest.fixture
def written(request: pytest.FixtureRequest):
    """Return a function that parses the JSON log records written so far."""
    root = logging.getLogger()
    before = (root.handlers[:], root.level)
    stream = io.StringIO()
    logs.configure("n1", "INFO", stream, form="json")
    yield lambda: [json.loads(line) for line in stream.getvalue().splitlines()]
    root.handlers[:], root.level = before
    logging.captureWarnings(False)


def test_json_log_fields_keep_their_types(written) -> None:
    logging.getLogger("x").info("leads\n%s", "\x9b2J", extra=logs.fields(term=4, big=2**70, ms=1.5, why=OSError("no")))
    try:
        raise OSError("No space\nleft")
    except OSError:
        logging.getLogger("x").exception("commit failed")
    first, second = written()
    assert (first["event"], first["level"], first["node"]) == ("leads\n\x9b2J", "INFO", "n1")
    assert first["fields"] == {"term": 4, "big": str(2**70), "ms": 1.5, "why": "no"}
    assert second["exception"] == "OSError: No space\nleft" and second["traceback"][-1] == "left"


def test_journal_lines_carry_their_priority(monkeypatch: pytest.MonkeyPatch) -> None:
    reader, writer = os.pipe()
    with os.fdopen(reader) as journal, os.fdopen(writer, "w") as stream:
        found = os.fstat(writer)
        assert not sd_notify.is_journal(stream) and not sd_notify.is_journal(io.StringIO())
        monkeypatch.setenv("JOURNAL_STREAM", f"{found.st_dev}:{found.st_ino}")
        assert sd_notify.is_journal(stream)
        stream.close()
        assert journal.read() == ""
    assert sd_notify.with_priority(logging.WARNING, "a\nb") == "<4>a\n<4>b"
    assert sd_notify.with_priority(logging.DEBUG, "a") == "<7>a"


@pytest.mark.parametrize(("memory", "listed"), [("/run/market", True), ("/dev/shm/qaexchange", False)])
def test_the_unit_keeps_shared_memory_and_survives_a_killed_helper(tmp_path: Path, memory: str, listed: bool) -> None:
    config = LocalCluster.temporary(tmp_path, 1, api={"shared_memory": memory}).config
    lines = systemd_unit.text_of(config, "n1", ME).splitlines()
    unit = dict(line.split("=", 1) for line in lines if "=" in line)
    assert unit["OOMPolicy"] == "continue"
    assert "RemoveIPC" not in unit
    assert (f"-{memory}" in unit["ReadWritePaths"]) == listed
