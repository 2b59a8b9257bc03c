"""`chaos attach FILE`: its files, its commands, and what counts as an effect."""

import errno
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import httpx
import msgspec
import pytest
import trio
from msgspec.structs import replace
from rich.console import Console

from chaos import campaign
from chaos.attach import commands
from chaos.attach.commands import Commands, save_heal_script
from chaos.attach.effects import LOOKS_MIN, Effect
from chaos.attach.faults import Injector
from chaos.attach.file import CommandFault, load
from chaos.attach.logs import DownloadFailed, LogDownloader, NodeLog, remote_nodes
from chaos.attach.run import run_on_cluster
from chaos.records import directory
from chaos.results.guarantees import GUARANTEES
from chaos.results.guarantees import tested as rows_of
from chaos.scenarios import files
from chaos.scenarios.fault_table import FAULTS
from consensus.log.recovery import LOG_DIRECTORY
from node.cli import main
from node.host.errors import ConfigError
from node.host.status.cluster_status import MemberView, NodeView, Overview, PollResult, StatusPoller
from node.ops.local.cluster import LocalCluster
from node.server.tasks.health.shared_settings import checksums
from storage.files import DirectoryLock
from tests.chaos.ssh_hosts import write_program

ROOT = Path(__file__).parents[2]
NAMES = ["n1", "n2", "n3"]
PAIR = "[[faults]]\nrun = 'true'\nheal = 'true'\n"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "line 1: there is no list of faults"),
        ("[[faults]]\nrun = 'true'", "line 1: the key heal is missing"),
        ("[[faults]]\nrun = 'true'\nheal = ' '", "line 3: heal = ' ': use a shell command"),
        ('[[faults]]\nheal = "true"\nrun = "a\\u0000"', "line 3: run = .*use a shell command"),
        ("[[faults]]\nfault = 'kill'", "line 2: the built-in faults are only for `qaexchange chaos run`"),
        (PAIR + "node = 'n4'", "line 4: node = 'n4': use one of leader, follower, n1, n2, n3"),
        (PAIR + "node = ['n1']", "line 4: node = "),
        (PAIR + "seconds = nan", "line 4: seconds = nan"),
        (PAIR + "timeout = true", "line 4: timeout = True"),
        (PAIR + "power_cut = 1", "line 4: power_cut = 1: use true or false"),
        (PAIR + "name = 3", "line 4: name = 3"),
        (PAIR + "max_outage = 3", "line 4: max_outage is not a key of a fault"),
        (PAIR + "overlap = true", "line 4: unknown key 'overlap'"),
        ("nodes = 3\n" + PAIR, "line 1: nodes is only for `qaexchange chaos run`"),
        ("max_outage = 0\n" + PAIR, "line 1: max_outage = 0"),
    ],
)
def test_a_mistake_is_reported_with_its_line(tmp_path, text, message):
    (tmp_path / "faults.toml").write_text(text)
    with pytest.raises(ConfigError, match=message):
        load(tmp_path / "faults.toml", NAMES)


@pytest.mark.parametrize("name", ["ssh", "kubectl", "kubectl-partition", "power-cut", "slow-link"])
def test_a_shipped_file_is_valid_and_only_for_attach(name):
    path = ROOT / f"examples/chaos/attach/{name}.toml"
    file = load(path, NAMES)
    assert file.max_outage or name == "power-cut"  # a boot takes minutes
    for fault in file.faults:
        subprocess.run(["sh", "-n", "-c", f"{fault.run}\n{fault.heal}"], check=True)
    with pytest.raises(ConfigError, match="use `qaexchange chaos attach`"):
        files.load(path, has_program=False)


def answering(monkeypatch, cluster_ids, **fields):
    """Let each node answer as a member of the given cluster, or not at all."""

    def get_from_all(_config, nodes, *_):
        responses = dict.fromkeys((node.name for node in nodes), (0, b"", "not running"))
        for view, cluster_id in zip(overview().views, cluster_ids, strict=False):
            body = msgspec.json.encode({"data": replace(view, cluster_id=cluster_id, **{"members": ()} | fields)})
            responses[view.node] = (200, body, "")
        return responses

    monkeypatch.setattr("node.host.status.cluster_status.get_from_all", get_from_all)


@pytest.mark.parametrize(
    ("answers", "message"),
    [
        (["live"] * 3, "belongs to another cluster, 'live'"),
        (["ours", "ours", "live"], "belongs to another cluster, 'live'"),
        ([], "not running"),
    ],
)
def test_a_confirmation_does_not_fit_another_cluster_at_the_same_addresses(
    tmp_path, monkeypatch, capsys, answers, message
):
    config = LocalCluster.temporary(tmp_path / "cluster").config
    answering(monkeypatch, [config.id if answer == "ours" else answer for answer in answers])
    monkeypatch.setattr("chaos.cli._admin_token", lambda *_: pytest.fail("a login began"))
    assert main(["chaos", "attach", "--config", str(config.path), "--confirm", config.id]) == 2
    assert message in capsys.readouterr().err


async def test_nothing_is_traded_if_no_log_can_be_read(tmp_path, monkeypatch):
    config = LocalCluster.temporary(tmp_path / "cluster").config
    monkeypatch.setattr(StatusPoller, "look", AsyncMock(return_value=Overview(())))
    monkeypatch.setattr(NodeLog, "update", AsyncMock(side_effect=DownloadFailed("it is too old")))
    monkeypatch.setattr("chaos.attach.run.traffic", lambda *_: pytest.fail("the clients started"))
    for token, reason in (("", "add --as admin"), ("token", "cannot read the log of n1: it is too old")):
        run = await run_on_cluster(config, 1, 1, tmp_path / f"run{token}", None, token)
        assert reason in run.broken


@pytest.mark.parametrize(("words", "message"), [([], "add --confirm"), (["--confirm", "other"], "not 'other'")])
def test_nothing_is_done_without_the_name_of_the_cluster(tmp_path, monkeypatch, capsys, words, message):
    config = LocalCluster.temporary(tmp_path / "cluster").config
    answering(monkeypatch, [config.id])
    (tmp_path / "faults.toml").write_text(PAIR)
    monkeypatch.setattr(campaign, "attach", lambda *_: pytest.fail("the run began"))
    assert main(["chaos", "attach", str(tmp_path / "faults.toml"), "--config", str(config.path), *words]) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(
    "settings", [{"api": {"open_registration": False}}, {"accounts": {"self_service_funding": False}}]
)
def test_a_closed_cluster_needs_the_name_also_without_a_file(tmp_path, monkeypatch, capsys, settings):
    config = LocalCluster.temporary(tmp_path / "cluster", **settings).config
    answering(monkeypatch, [config.id], settings=checksums(config, config.backup, 0))
    monkeypatch.setattr(campaign, "attach", lambda *_: pytest.fail("the run began"))
    assert main(["chaos", "attach", "--config", str(config.path)]) == 2
    said = capsys.readouterr().err
    assert "leaves behind" in said and "add --confirm" in said


def test_the_password_goes_only_to_the_confirmed_cluster(tmp_path, monkeypatch):
    config = LocalCluster.temporary(tmp_path / "cluster").config
    answering(monkeypatch, [config.id])
    monkeypatch.setenv("QAEXCHANGE_URL", "http://127.0.0.1:1")
    addresses = []

    def refuse(urls, **_):
        addresses.extend(urls)
        raise ConfigError("no login")

    monkeypatch.setattr("node.cli.credentials.SyncClient", refuse)
    assert main(["chaos", "attach", "--config", str(config.path), "--confirm", config.id, "--as", "admin"]) == 2
    assert addresses == [node.api_url for node in config.nodes]


def test_another_cluster_at_a_former_members_address_gets_no_login(tmp_path, monkeypatch, capsys):
    config = LocalCluster.temporary(tmp_path / "cluster").config
    answering(monkeypatch, [config.id, config.id, "live"], members=overview().views[0].members[:2])
    monkeypatch.setattr("chaos.cli._admin_token", lambda *_: pytest.fail("a login began"))
    assert main(["chaos", "attach", "--config", str(config.path), "--confirm", config.id]) == 2
    assert "belongs to another cluster, 'live'" in capsys.readouterr().err


def test_a_log_that_no_node_holds_is_not_a_running_nodes_log(tmp_path):
    config = LocalCluster.temporary(tmp_path / "cluster").config
    held, left_over = (config.node_dir(name) / LOG_DIRECTORY for name in ("n1", "n2"))
    for log in (held, left_over):
        log.mkdir(parents=True, exist_ok=True)
        (log / "1.wal").touch()
    lock = DirectoryLock(held)
    assert [node.name for node in remote_nodes(config)] == ["n2", "n3"]
    lock.release()


async def test_a_long_run_downloads_logs_with_the_renewed_token(tmp_path, monkeypatch, autojump_clock):
    admin = SimpleNamespace(token="first")
    admin.me = AsyncMock(side_effect=lambda: setattr(admin, "token", "renewed"))
    sent = []

    async def answer(_transport, request):
        sent.append(request.headers["Authorization"])
        return httpx.Response(503)

    monkeypatch.setattr(httpx.AsyncHTTPTransport, "handle_async_request", answer)
    logs = LogDownloader([SimpleNamespace(name="n1", api_url="http://n1")], admin, None, tmp_path)
    with trio.move_on_after(70):
        await logs.run()
    await logs.aclose()
    assert (sent[0], sent[-1]) == ("Bearer first", "Bearer renewed")


def test_the_advice_names_no_fault_of_chaos_run():
    rows = rows_of([dict.fromkeys((one.key for one in GUARANTEES), 0)], is_attached=True)
    for row in rows:
        assert not [name for name in FAULTS if "-" in name and name in row.text]
    assert [row.guarantee.key for row in rows if "cannot observe" in row.text] == ["hung-leader"]


def prepared(tmp_path, run, heal, timeout=30, node="n1"):
    made = Commands(CommandFault("test", run, heal, timeout=timeout), {"CHAOS_NODE": node}, tmp_path)
    made.prepare()
    return made


async def test_a_name_stays_data_in_both_commands_and_the_saved_script(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    name = "a b'; touch wrong; '$(touch wrong)`touch wrong`\"*"
    show = 'printf "%s\\n" "$CHAOS_NODE" >> names'
    made = prepared(tmp_path, show, show, node=name)
    assert await made.run() == ""
    save_heal_script(tmp_path / "heal.sh", CommandFault("test", f"{show}\ntouch wrong", show), [{"CHAOS_NODE": name}])
    await trio.run_process(["sh", tmp_path / "heal.sh"], cwd="/")
    assert await made.heal() == ""
    assert (tmp_path / "names").read_text().splitlines() == [name] * 3
    assert not (tmp_path / "wrong").exists()


async def test_a_command_that_hangs_is_killed_with_its_children(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    made = prepared(tmp_path, "flock held sleep 600 & wait", "flock held true", timeout=2)
    assert await made.run() == "did not end within timeout = 2"
    assert await made.heal() == ""


@pytest.mark.parametrize(("needed", "problem"), [(3, ""), (4, "ended with exit status 1 (not yet)")])
async def test_a_heal_is_tried_three_times_even_if_cancelled(tmp_path, monkeypatch, needed, problem):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(commands, "HEAL_PAUSE_S", 0)
    made = prepared(tmp_path, "true", f'echo >> tries; echo not yet; [ "$(wc -l < tries)" = {needed} ]')
    with trio.CancelScope() as scope:
        scope.cancel()
        result = await made.heal()
    assert result == problem


@pytest.mark.parametrize("broken", ["nft", "systemctl"])
async def test_a_shipped_heal_of_two_steps_tries_both_and_fails_if_one_does(tmp_path, monkeypatch, broken):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(commands, "HEAL_ATTEMPTS", 1)
    write_program(tmp_path / "bin/ssh", f'#!/bin/sh\necho "$*" >> calls\ncase "$*" in *{broken}*) exit 1 ;; esac\n')
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    faults = load(ROOT / "examples/chaos/attach/ssh.toml", NAMES).faults
    (fault,) = (one for one in faults if one.name == "pause and partition")
    made = Commands(fault, {"CHAOS_NODE": "n1", "CHAOS_HOST": "localhost"}, tmp_path)
    made.prepare()
    assert "exit status 1" in await made.heal()
    calls = (tmp_path / "calls").read_text()
    assert "nft" in calls and "CONT" in calls


def test_a_failed_heal_is_printed_even_if_the_results_cannot_be_saved(tmp_path, monkeypatch):
    def save_to_a_full_disk(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    async def fail_to_heal(_trading, injector, *_):
        injector.unhealed = "pause on n1 may still be active"
        monkeypatch.setattr(directory, "save", save_to_a_full_disk)

    monkeypatch.setattr(StatusPoller, "look", AsyncMock(return_value=Overview(())))
    monkeypatch.setattr(Injector, "require_whole", AsyncMock())
    monkeypatch.setattr("chaos.attach.run._trade_through_faults", fail_to_heal)
    config = LocalCluster.temporary(tmp_path / "cluster").config
    (tmp_path / "faults.toml").write_text(PAIR)
    console = Console(record=True, width=200)
    with pytest.raises(OSError, match="No space left"):
        campaign.attach(config, 0, 1, tmp_path / "run", console, file=load(tmp_path / "faults.toml", NAMES))
    assert "A FAULT WAS NOT HEALED: pause on n1 may still be active" in console.export_text()


def overview(leader="n1", down=(), faults=None):
    members = tuple(
        MemberView(name=name, raft="", api_url="", connected=True, fault=(faults or {}).get(name)) for name in NAMES
    )
    results = []
    for name in NAMES:
        view = NodeView(
            cluster_id="test",
            node=name,
            role="leader" if name == leader else "follower",
            term=1,
            leader=leader,
            quorum_text="",
            can_commit=name == leader,
            commit_index=1,
            applied_index=1,
            state_hash="",
            members=members,
        )
        node = SimpleNamespace(name=name)
        results.append(PollResult(node, None, "not running") if name in down else PollResult(node, view))
    return Overview(tuple(results))


@pytest.mark.parametrize(
    ("target", "looks", "is_visible"),
    [
        ("n1", [overview()] * 9, False),
        ("n1", [overview(leader="n2")], True),
        ("n3", [overview(leader="n2")] * 9, False),  # the command hit another node
        ("n3", [overview(down=["n2"])] * 9, False),
        ("n3", [overview(down=["n3"])] * LOOKS_MIN, True),
        ("n3", [overview(down=["n3"]), overview()] * 9, False),
        ("n3", [overview(down=NAMES)] * 9, False),
        ("n3", [overview(faults={"n3": "is not connected"})] * LOOKS_MIN, True),
    ],
)
def test_only_a_lasting_effect_on_the_target_is_evidence(target, looks, is_visible):
    effect = Effect(target, overview())
    assert any(effect.evidence(look) for look in looks) == is_visible


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    """Three nodes that need an administrator for users and money. Each node's process id is in NAME.pid."""
    made = LocalCluster.temporary(
        tmp_path_factory.mktemp("cluster"),
        raft={"heartbeat_ms": 100, "election_min_ms": 1000, "election_max_ms": 2000, "submit_timeout_ms": 5000},
        api={"open_registration": False},
        accounts={"self_service_funding": False},
    )
    trio.run(made.__aenter__)
    try:
        trio.run(made.wait_until_ready, 120)
        for name in NAMES:
            (made.config.path.parent / f"{name}.pid").write_text(str(made.pid(name)))
        yield made
    finally:
        trio.run(made.__aexit__, None, None, None)


PAUSE = 'kill -s STOP "$(cat "$PIDS/$CHAOS_NODE.pid")"'
RESUME = 'kill -s CONT "$(cat "$PIDS/$CHAOS_NODE.pid")"'


def start(cluster, tmp_path, run, heal, keys="", top=""):
    """Start `attach` with one fault, in a process group of its own."""
    fault = f"[[faults]]\nname = 'hung disk'\nrun = '''{run}\n'''\nheal = '''{heal}\n'''\n{keys}\n"
    (tmp_path / "faults.toml").write_text(f"pause_ms = 100\n{top}\n{fault}")
    (tmp_path / "password").write_text(f"{cluster.administrator_password}\n")
    config = cluster.config
    options = ["--config", config.path, "--as", "admin", "--confirm", config.id, "--report", "run"]
    with (tmp_path / "password").open() as password:
        return subprocess.Popen(
            [sys.executable, "-m", "node", "chaos", "attach", "faults.toml", *options],
            cwd=tmp_path,
            env=os.environ | {"PIDS": str(config.path.parent)},
            stdin=password,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )


def wait_for(path):
    deadline = time.monotonic() + 60
    while not path.exists():
        assert time.monotonic() < deadline, path
        time.sleep(0.05)


@pytest.mark.integration
@pytest.mark.timeout(300)
class TestOnACluster:
    def test_a_paused_leader_exceeds_max_outage_and_its_name_proves_nothing(self, cluster, tmp_path):
        process = start(cluster, tmp_path, PAUSE, RESUME, "seconds = 6", "max_outage = 0.5")
        said, _ = process.communicate()
        assert process.returncode == 1 and "FAILED: the longest outage exceeds max_outage" in said, said
        verdict = directory.load_verdict(tmp_path / "run")
        assert verdict.valid and not verdict.violations
        assert verdict.tested["hung-leader"] is None
        assert verdict.not_run == ["fix", "crowds", "greedy"]
        assert "FIX was not checked" in said

    @pytest.mark.parametrize(
        ("run", "reason"),
        [
            ("true", "no visible effect"),
            pytest.param("echo no way; exit 3", "ended with exit status 3 (no way)", marks=pytest.mark.slow),
        ],
    )
    def test_a_fault_that_does_nothing_is_healed_and_invalid(self, cluster, tmp_path, run, reason):
        process = start(cluster, tmp_path, run, "touch healed", "seconds = 1")
        said, _ = process.communicate()
        assert process.returncode == 2 and reason in said, said
        assert (tmp_path / "healed").exists()
        assert "witness" not in directory.load_verdict(tmp_path / "run").not_run

    @pytest.mark.parametrize(
        "number", [signal.SIGINT, signal.SIGTERM, pytest.param(signal.SIGHUP, marks=pytest.mark.slow), signal.SIGKILL]
    )
    def test_no_signal_prevents_the_heal(self, cluster, tmp_path, number):
        run, heal = "touch began; sleep 0.5; touch broken", "touch healing; sleep 0.5; mv broken healed"
        process = start(cluster, tmp_path, run, heal, "seconds = 600")
        wait_for(tmp_path / "began")
        os.killpg(process.pid, number)
        wait_for(tmp_path / "healing")
        os.killpg(process.pid, number)
        said, _ = process.communicate()
        if number == signal.SIGKILL:
            wait_for(tmp_path / "healed")
            return
        assert (tmp_path / "healed").exists()
        assert process.returncode == 2 and "interrupted; no fault is active" in said, said
        assert "the test clients' orders were cancelled" in said
        assert (tmp_path / "run" / directory.PAGE).exists() and not (tmp_path / "run/heal.sh").exists()

    def test_a_heal_that_does_nothing_is_not_believed(self, cluster, tmp_path):
        process = start(cluster, tmp_path, PAUSE, "touch tried", "node = 'n3'\nseconds = 6")
        try:
            wait_for(tmp_path / "tried")
            process.send_signal(signal.SIGINT)
            said, _ = process.communicate()
        finally:
            os.kill(cluster.pid("n3"), signal.SIGCONT)
        assert "on n3 may still be active" in said and "sh run/heal.sh" in said, said
        assert "no fault is active" not in said and ": healed" not in said
        assert (tmp_path / "run/heal.sh").exists()

    def test_a_failed_heal_comes_first(self, cluster, tmp_path):
        process = start(cluster, tmp_path, "true", "cat repaired", "seconds = 0.1")
        said, _ = process.communicate()
        assert process.returncode == 2, said
        assert said.index("A FAULT WAS NOT HEALED") < said.index("  invalid")
        assert "sh run/heal.sh" in said
        assert not directory.load_verdict(tmp_path / "run").valid
        page = (tmp_path / "run" / directory.PAGE).read_text("utf-8")
        assert page.index("A fault was not healed") < page.index("Invalid result")
        (tmp_path / "repaired").touch()
        subprocess.run(["sh", tmp_path / "run/heal.sh"], check=True)
