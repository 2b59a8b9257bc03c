import pytest
import trio

from node.cli import main
from node.cli.storage import backup_schedule
from tests.node.backup.nodes import configure


@pytest.fixture
def config(tmp_path):
    """A cluster whose scheduled backups go to the directory `backups`."""
    (tmp_path / "backups").mkdir()
    return configure(tmp_path, '[api]\npassword_cost = 10\n[backup]\nto = "backups"\n')


@pytest.fixture
def running(monkeypatch):
    """The nodes that a drill finds. It never connects to the addresses of `config`."""
    views = []
    monkeypatch.setattr(backup_schedule, "_running_nodes", lambda config: views)
    return views


@pytest.fixture
def command(config, capsys, running):
    """Run the command line, and return its status and its output as one line."""

    async def run(*words):
        status = await trio.to_thread.run_sync(main, [*map(str, words), "--config", str(config.path)])
        return status, " ".join("".join(capsys.readouterr()).split())

    return run
