"""`qaexchange doctor` reports problems with their remedies and changes nothing."""

from __future__ import annotations

import json
import os
import re
import resource
import shutil
import socket
from pathlib import Path
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from api.context.monitoring import problems
from node.cli import main
from node.exchange.levels.rules import LEVELS
from node.host import open_files
from node.host.config.loader import load_config
from node.host.config.writer import with_table
from node.host.status.cluster_status import MemberView, PollResult, RulesView, look_once, releases
from node.ops.doctor import diagnose, disks, machine, nodes
from node.ops.doctor.cluster import examine
from node.ops.doctor.diagnose import examine as examine_all
from node.ops.doctor.ports import is_ephemeral
from node.ops.install import systemd_unit
from node.ops.local.ports import free_ports
from qaexchange.bodies.admin.cluster import ScheduledBackups
from tests.node.host.status.test_cluster_status import LEADER, overview, view

ROOT = Path(__file__).parents[4]
MOUNTS = [
    ("/", "ext4", "rw,relatime"),
    ("/srv/node one", "nfs4", "rw,relatime,vers=4.2"),
    ("/srv/old", "ext4", "ro,relatime"),
    ("/srv/memory", "tmpfs", "rw"),
    ("/srv/memory", "xfs", "rw,errors=remount-ro"),
]


@pytest.fixture
def cluster(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Path:
    """The working directory, holding an initialized cluster that has never run."""
    monkeypatch.chdir(tmp_path)
    for name in ("QAEXCHANGE_CONFIG", "QAEXCHANGE_DATA_DIR", "QAEXCHANGE_JWT_KEYS", "QAEXCHANGE_LOG_LEVEL"):
        monkeypatch.delenv(name, raising=False)
    text = (ROOT / "cluster.toml").read_text("utf-8")
    for port, known in zip(free_ports(6), (7101, 7102, 7103, 8101, 8102, 8103), strict=True):
        text = text.replace(f":{known}", f":{port}")
    Path("cluster.toml").write_text(text, "utf-8")
    assert main(["init"]) == 0
    capsys.readouterr()
    return tmp_path


def errors(capsys: pytest.CaptureFixture[str]) -> list[str]:
    assert main(["doctor"]) == 1
    return [line for line in capsys.readouterr().out.splitlines() if line.startswith("error: ")]


def contents(directory: Path) -> dict[str, tuple[int, int]]:
    found = {str(path): path.stat() for path in directory.rglob("*")}
    return {path: (status.st_mtime_ns, status.st_size) for path, status in found.items()}


def test_healthy_machine_prints_one_line_and_changes_nothing(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    before = contents(cluster)
    assert main(["doctor"]) == 0
    reported = [line for line in capsys.readouterr().out.splitlines() if not line.startswith("warning: ")]
    assert reported == ["No problems found; no node responds."]
    assert main(["doctor", "--json"]) == 0
    assert json.loads(capsys.readouterr().out)["healthy"] is True
    assert contents(cluster) == before


def test_a_busy_node_whose_data_is_elsewhere_is_not_said_to_have_lost_it(cluster: Path) -> None:
    config = load_config(cluster / "cluster.toml")
    shutil.rmtree(config.node_dir("n1"))
    assert not list(nodes.examine(config, PollResult(config.nodes[0], None, "no answer within 1 s")))
    assert list(nodes.examine(config, PollResult(config.nodes[0], None, "not running")))


def test_each_problem_is_reported_once_with_a_remedy(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    Path("data/secrets/admin.json").chmod(0o644)
    Path("data/secrets/tls/n2.key").unlink()
    found = errors(capsys)
    assert len(found) == 2
    assert "n1, n2, n3: " in found[0] and f"chmod 600 {cluster}/data/secrets/admin.json" in found[0]
    assert "n2: " in found[1] and "qaexchange init --node n2" in found[1]


def test_port_in_use_is_reported(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    address = load_config().node("n3").raft
    with socket.socket() as other:
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        other.bind((address.host, address.port))
        other.listen()
        (found,) = errors(capsys)
    assert found.startswith("error: n3: raft = ") and f"ss -ltnp 'sport = :{address.port}'" in found


@pytest.mark.integration
def test_paused_node_is_reported_as_not_responding(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    address = load_config().node("n3").api
    with socket.create_server((address.host, address.port)):  # the kernel accepts connections, as for a paused node
        (found,) = errors(capsys)
    assert found.startswith("error: n3: does not respond, and may be paused or hung")
    assert f"ss -ltnp 'sport = :{address.port}'" in found


def test_insufficient_disk_space_is_reported(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    text = Path("cluster.toml").read_text("utf-8")
    Path("cluster.toml").write_text(re.sub(r"log_bytes_max = \d+", f"log_bytes_max = {2**40}", text))
    found = errors(capsys)
    assert len(found) == 3 and all("MiB are free, but the log" in line for line in found)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to change the owner of a file")
def test_root_owned_files_in_a_nodes_directory_are_reported(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for path in (cluster / "data").rglob("*"):
        os.chown(path, 65_534, -1)
    assert main(["doctor"]) == 0
    capsys.readouterr()
    os.chown("data/n1/identity.json", 0, -1)
    os.chown("data/secrets/jwt.json", 0, -1)
    found = errors(capsys)
    assert "identity.json belongs to root" in found[0] and f"chown -R nobody {cluster}/data/n1`" in found[0]
    assert f"chown -R nobody {cluster}/data/secrets`" in found[1]


def test_invalid_configuration_is_reported(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    text = Path("cluster.toml").read_text("utf-8").replace("heartbeat_ms = 40 ", "heartbeat_ms = 1 ")
    Path("cluster.toml").write_text(text.replace('level = "INFO"', 'level = "LOUD"'))
    assert len(errors(capsys)) == 2
    Path("cluster.toml").unlink()
    assert "no such file" in errors(capsys)[0]


def test_stopped_cluster_is_reported(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = Path("data/n1/identity.json")
    path.write_text(path.read_text().replace('"began":false', '"began":true'))
    (cluster / "data/n1/raft").mkdir()
    (cluster / "data/n1/raft/00000000.wal").touch()
    (found,) = errors(capsys)
    assert "no node responds; start one with `qaexchange serve --node NAME`" in found and "n2: not running" in found


def test_advice_for_stopped_nodes_says_where_their_logs_are(cluster: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    config = load_config()
    (cluster / "qaexchange-n2.service").touch()
    monkeypatch.setattr(systemd_unit, "DIRECTORY", cluster)
    config.log_path("n3").parent.mkdir()
    config.log_path("n3").touch()
    places = ("the output of `qaexchange serve --node n1`", "`journalctl -u qaexchange-n2.service`", "n3/log/node.log")
    (found,) = examine(config, overview("not running", "not running", "not running"))
    assert all(place in found.text for place in places)
    members = tuple(MemberView(name=name, raft="", api_url="", connected=True) for name in ("n1", "n2", "n3"))
    found = examine(config, overview(replace(LEADER, members=members), "not running", "not running"))
    said = {one.nodes: one.text for one in found}
    assert said["n2",].count(places[1]) == 1 and places[2] in said["n3",]


@pytest.mark.parametrize(
    ("founders", "voters", "warning"),
    [(1, "abc", ""), (1, "", ""), (1, "a", "only one node"), (3, "a", "only one node"), (1, "aab", "3 nodes on 2")],
)
def test_redundancy_is_judged_by_the_leaders_voters(
    cluster: Path, monkeypatch: pytest.MonkeyPatch, founders: int, voters: str, warning: str
) -> None:
    """Each letter of `voters` ends the host address of one voter. Without voters, no node responds."""
    text = Path("cluster.toml").read_text("utf-8")
    for name in ("n1", "n2", "n3")[founders:]:
        text = text.replace(f'name = "{name}"', f'joins = true\nname = "{name}"')
    Path("cluster.toml").write_text(text, "utf-8")
    members = tuple(
        MemberView(name=f"n{n}", raft=f"2001:db8::{host}:710{n}", api_url="", connected=True, voter=n <= len(voters))
        for n, host in enumerate(voters.ljust(3, "f"), 1)
    )
    seen = overview(replace(LEADER, members=members) if voters else "not running", "not running", "not running")
    monkeypatch.setattr(diagnose, "_look", lambda *_: seen)
    texts = [one.text for one in examine_all(None, timeout_s=1).findings]
    found = [text[: len(warning)] for text in texts if re.match(r"only one node|\d nodes on", text)]
    assert found == ([warning] if warning else [])


def test_status_warnings_become_findings(cluster: Path) -> None:
    config = load_config()
    members = tuple(
        MemberView(name=name, raft="", api_url="", connected=True, heard_ms=9) for name in ("n1", "n2", "n3", "n4")
    )
    newest = RulesView(level=1, known=len(LEVELS))
    of_leader = (
        *problems.report("thin_margins", "a debt that nobody covers"),
        *problems.member_lags("n2", "n1", 9_000),
    )
    of_other = (*problems.history_incomplete("n2", [(5, 7)], is_fetching=True), *problems.peer_certificate("n2", 3, 30))
    leader = replace(LEADER, members=members, rules=newest, problems=of_leader)
    other = view("n2", rules=newest, problems=of_other)
    found = [f"{' '.join(one.nodes)}: {one.text}" for one in examine(config, overview(leader, other, "not running"))]
    for start, part in (
        (": ", "a debt that nobody covers"),
        ("n2: ", "expires in 3 days; run `qaexchange init --node n2`"),
        ("n2: ", "lacks rows of entries 5 to 7"),
        ("n2: ", "is 9,000 log entries behind"),
        ("n3: ", "`qaexchange serve --node n3`"),
        ("n4: ", "has no [[nodes]] table"),
        (": ", f"start n3 with {LEADER.release}, then run `qaexchange upgrade`"),
    ):
        assert [line for line in found if line.startswith(start) and part in line], (part, found)
    well = replace(LEADER, members=members[:1] + members[2:3])
    assert list(examine(config, overview(well, "not running", view("n3")))) == [], "n2 is no member"


def test_a_voter_that_answers_but_is_cut_off_is_an_error(cluster):
    member = MemberView(name="n2", raft="b:7101", api_url="", connected=False, fault="n1 cannot reach it at b:7101")
    (found,) = examine(load_config(), overview(replace(LEADER, members=(member,)), view("n2"), view("n3")))
    assert found.wrong and found.nodes == ("n2",) and "n1 cannot reach it at b:7101" in found.text


@pytest.mark.parametrize("runs_here", [True, False])
def test_only_the_clock_of_a_nodes_machine_matters(cluster, monkeypatch, runs_here):
    config = load_config()
    monkeypatch.setattr(type(config.nodes[0].raft), "is_loopback", False)
    monkeypatch.setattr(machine, "clock_is_synchronized", lambda: False)
    monkeypatch.setattr("node.ops.doctor.nodes.local_nodes", lambda config: config.nodes[:1] if runs_here else [])
    assert any("clock is not synchronized" in one.text for one in machine.examine(config)) == runs_here


def test_a_node_that_lacks_the_blocklist_gets_a_warning(cluster):
    nodes = overview(replace(LEADER, blocked_commands=1), view("n2", blocked_commands=0), view("n3"))
    (found,) = examine(load_config(), nodes)
    assert not found.wrong and found.nodes == ("n2",) and "copy blocked-commands.txt" in found.text


def test_a_path_is_on_its_innermost_mount(monkeypatch) -> None:
    assert disks.mount_of(Path("/proc/self")).kind == "proc"
    mounts = [SimpleNamespace(mountpoint=point, fstype=kind, opts=options) for point, kind, options in MOUNTS]
    monkeypatch.setattr("psutil.disk_partitions", lambda all: mounts)

    def on(path: str) -> disks.Mount:
        found = disks.mount_of(Path(path))
        assert found is not None
        return found

    assert on("/srv/node one/data") == disks.Mount(Path("/srv/node one"), "nfs4", False)
    assert "network file system" in disks.kind_problem(on("/srv/node one"))
    assert on("/srv/old/x").read_only and not on("/srv/other").read_only
    assert on("/srv/memory/n1").kind == "xfs", "what was mounted last covers the rest"
    assert disks.kind_problem(on("/srv/memory")) == "" and "memory" in disks.kind_problem(
        disks.Mount(Path("/tmp"), "tmpfs", False)
    )


@pytest.mark.parametrize(
    ("clauses", "version", "allowed"),
    [
        (">=3.11,<3.16", "3.11.0", True),
        (">=3.11,<3.16", "3.10.9", False),
        ("<3.16,>=3.11", "3.16.0", False),
        ("==0.3.17", "0.3.17", True),
        ("==0.3.17", "0.3.18", False),
        ("==1.0", "1", True),
        ("~=1.0", "7", True),
        ("", "1.2", True),
    ],
)
def test_version_specifiers(clauses: str, version: str, allowed: bool) -> None:
    assert machine.allows(clauses, version) is allowed


def test_wrong_package_version_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    real = machine.metadata.version
    monkeypatch.setattr(machine.metadata, "version", lambda name: "0.3.18" if name == "pysyncobj" else real(name))
    assert ["pysyncobj 0.3.18 is installed" in one.text for one in machine.packages() if one.wrong] == [True]


def test_open_file_limit_is_raised(cluster: Path) -> None:
    config = load_config()
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (256, hard))
        open_files.raise_limit(config)
        assert resource.getrlimit(resource.RLIMIT_NOFILE) == (min(hard, open_files.needed(config)), hard)
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def test_client_machine_reports_only_that_no_node_responds(cluster: Path) -> None:
    text = Path("cluster.toml").read_text("utf-8").replace('raft = "127.0.0.1', 'raft = "192.0.2.1')
    Path("cluster.toml").write_text(text)
    found = [one for one in examine_all(None, timeout_s=0.2).findings if one.wrong and one.area != "machine"]
    assert ["no node has an address on this machine" in one.text for one in found] == [True]


def test_fatal_exit_is_reported_with_the_right_start_command(
    cluster: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    log = load_config().log_path("n2")
    log.parent.mkdir()
    line = '2026-12-20T08:29:48.710Z CRITICAL n2 stopping after a fatal error why="data/n2: No space left on device"'
    log.write_text(f"2026-12-20T08:29:48.685Z INFO    n2 lost the link to n3\n{line}\n    | a traceback\n")
    (found,) = errors(capsys)
    assert found.startswith("error: n2: exited with `") and line in found and "`qaexchange serve --node n2`" in found
    (cluster / "qaexchange-n2.service").touch()
    monkeypatch.setattr(systemd_unit, "DIRECTORY", cluster)
    assert "`systemctl start qaexchange-n2.service`" in errors(capsys)[0]
    log.write_text(f"{line}\n2026-12-20T08:30:48.710Z INFO    n2 stopped\n")
    assert main(["doctor"]) == 0


def test_ephemeral_port_detection() -> None:
    lent = "32768\t60999\n"
    assert is_ephemeral(32_768, lent, "\n") and is_ephemeral(60_999, lent, "1,60998\n")
    assert not is_ephemeral(7_101, lent, "\n") and not is_ephemeral(61_000, lent, "\n")
    assert not is_ephemeral(40_000, lent, "8080,39999-40001\n") and not is_ephemeral(40_000, lent, "40000\n")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to run as another user")
def test_access_error_names_the_owner(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    config = load_config()
    os.seteuid(65_534)
    try:
        reported = disks.access_problem(config, "n1")
    finally:
        os.seteuid(0)
    assert (
        reported.startswith(f"{config.data_dir}")
        and "not accessible to nobody" in reported
        and "sudo -u root" in reported
    )
    assert disks.access_problem(config, "n1") == ""


def test_missing_or_same_disk_backup_directory_is_a_warning(cluster: Path, capsys: pytest.CaptureFixture[str]) -> None:
    text = Path("cluster.toml").read_text("utf-8")
    Path("cluster.toml").write_text(with_table(text, "backup", {"to": "there"}), "utf-8")
    for reported in ("does not exist; create or mount it", "would be lost with it"):
        assert main(["doctor"]) == 0
        (line,) = [line for line in capsys.readouterr().out.splitlines() if reported in line]
        assert line.startswith("warning: ")
        Path("there").mkdir(exist_ok=True)


def on_disks(**disks):
    return tuple(MemberView(name=n, raft="", api_url="", connected=True, heard_ms=9, disk=d) for n, d in disks.items())


@pytest.mark.parametrize(("disk", "status"), [("lost", 1), ("b", 0)], ids=["survivor", "removed node"])
def test_a_node_with_another_history_is_an_error(cluster, monkeypatch, capsys, disk, status):
    third = view("n3", leader=None, applied_index=900, members=on_disks(n1="old", n2=disk, n3="c"))
    seen = overview(replace(LEADER, members=on_disks(n1="a", n2="b")), view("n2"), third)
    assert [one.nodes for one in examine(load_config(), seen) if one.wrong] == [("n3",)] * status
    monkeypatch.setattr("node.cli.operations.status.look_once", lambda *_: seen)
    assert main(["status"]) == status
    assert ("n3: has another history" if status else "not a member") in capsys.readouterr().out


def test_a_voter_without_fix_gets_a_warning(cluster):
    path = load_config().path
    text = re.sub(r"(?m)^fix = .*", "", path.read_text())
    path.write_text(text.replace('name = "n1"', 'name = "n1"\nfix = "127.0.0.1:9101"'))
    seen = overview(replace(LEADER, members=on_disks(n1="a", n2="b")), view("n2"), view("n3"))
    (found,) = examine(load_config(), seen)
    assert found.nodes == ("n2",) and "FIX is down whenever it leads" in found.text


def test_advice_after_two_lost_disks(cluster):
    empty = [view(name, applied_index=0, rules=RulesView(level=1, known=9)) for name in ("n1", "n2")]
    assert "lost-quorum.md" in next(examine(load_config(), overview(*empty, view("n3")))).text
    seen = overview(*empty, "not running")
    assert "rules at level" not in releases(seen) + str(list(examine(load_config(), seen)))


def test_an_unknown_host_is_not_called_a_stopped_node(cluster, monkeypatch):
    def unknown(*_, **__):
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    config = load_config()
    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    for look in (look_once, diagnose._look):
        assert all("does not resolve" in result.problem for result in look(config, 30).results)


def test_upgrade_names_the_old_nodes_under_an_old_leader(cluster, monkeypatch, capsys):
    old = {"release": "0.11.0", "rules": RulesView(level=8, known=8)}
    new = view("n3", release="0.12.0", rules=RulesView(level=8, known=9))
    seen = overview(replace(LEADER, **old), view("n2", **old), new)
    monkeypatch.setattr("node.cli.cluster.fetch_overview", lambda _: seen)
    assert main(["upgrade"]) == 1
    assert "n1 runs qaexchange 0.11.0, n2 runs qaexchange 0.11.0" in capsys.readouterr().err


def test_a_deployed_cluster_without_backups_is_reported_unless_none_are_wanted(tmp_path, monkeypatch):
    def is_reported(status):
        return any("no node makes backups" in finding.text for finding in examine(load_config(), status))

    monkeypatch.chdir(tmp_path)
    assert main(["init", "--hosts", "127.0.0.1,127.0.0.2,127.0.0.3"]) == 0
    assert is_reported(overview(LEADER, "down", "down"))
    with monkeypatch.context() as in_a_pod:
        in_a_pod.setenv("QAEXCHANGE_REPLACE", "yes")
        assert is_reported(overview(LEADER, "down", "down"))
    assert not is_reported(overview(replace(LEADER, backups=ScheduledBackups()), "down", "down"))
    assert main(["backup", "schedule", "--to", "none"]) == 0
    assert not is_reported(overview(LEADER, "down", "down"))
    assert load_config().backup.to == ""
