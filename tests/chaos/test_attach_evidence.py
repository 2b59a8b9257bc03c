"""`chaos attach` believes the running cluster: its members, settings, logs, boot ids and latencies."""

from types import SimpleNamespace

import httpx
import pytest
from msgspec.structs import replace

from chaos.attach.cluster import raft_settings, with_members, with_settings
from chaos.attach.effects import not_rebooted
from chaos.attach.logs import DownloadFailed, NodeLog
from chaos.attach.slowdown import Slowdown
from chaos.checkers.base import Violation
from chaos.records.history import POWER_CUT, Done, Fault, Invoke, Seen, Setup
from chaos.records.replicated_log import ReplicatedLog
from chaos.results.report import by_importance
from consensus.log import entry
from consensus.log.log_records import LogEntryRecord
from node.backup.log_archive import pack_segment
from node.host.status.cluster_status import MemberView, Overview, PollResult
from node.ops.local.cluster import LocalCluster
from node.server.tasks.health.shared_settings import checksums
from tests.chaos.test_attach import NAMES, overview
from tests.chaos.test_coverage import SETUP, counts, down


def changed(**fields):
    return Overview(tuple(PollResult(one.node, replace(one.view, **fields)) for one in overview().results))


def test_a_replaced_node_is_left_out_and_its_successor_is_found(tmp_path):
    config = LocalCluster.temporary(tmp_path).config
    new = MemberView(name="n4", raft="::1:7104", api_url="http://[::1]:8104", connected=True)
    status = changed(members=(*overview().views[0].members[:2], new))
    n1, n2, n4 = with_members(config, status).nodes
    assert (n1, n2) == config.nodes[:2]
    assert (n4.name, n4.api_url, n4.raft.host, n4.raft.port) == ("n4", "http://[::1]:8104", "::1", 7104)


def test_registration_counts_as_open_only_if_every_node_says_so(tmp_path):
    file = LocalCluster.temporary(tmp_path / "open").config
    closed = LocalCluster.temporary(tmp_path / "closed", api={"open_registration": False}).config
    is_open, is_closed = (SimpleNamespace(settings=checksums(one, one.backup, 0)) for one in (file, closed))
    assert with_settings(closed, [is_open]).api.open_registration
    assert not with_settings(file, [is_open, is_closed]).api.open_registration
    assert with_settings(file, [is_closed]).accounts.self_service_funding


def test_a_setting_that_differs_is_reported_for_each_node():
    views = [SimpleNamespace(node=name, raft={"a": 1, "b": number}) for number, name in enumerate(NAMES[:2])]
    assert raft_settings(views) == {"a": 1, "b on n1": 0, "b on n2": 1}


class FakeNode:
    """Serves a log of empty entries with the given terms, as `POST /admin/cluster/log` does."""

    def __init__(self, tmp_path, terms):
        self.terms = terms
        self.trimmed = 0
        self.into = tmp_path / "log"
        http = httpx.AsyncClient(transport=httpx.MockTransport(self.answer))
        self.log = NodeLog(SimpleNamespace(name="n1", api_url="http://n1"), http, tmp_path / "part")

    def answer(self, request):
        if not self.terms:
            return httpx.Response(503)
        first = max(int(request.url.params["first"]), self.trimmed + 1)
        entries = [LogEntryRecord(index, term, entry.NO_OP) for index, term in enumerate(self.terms, 1)]
        return httpx.Response(200, content=pack_segment("test", "n1", [entries[first - 1 :]], 0, "")[1])

    def downloaded_terms(self):
        self.log.publish(self.into)
        return [one.term for one in ReplicatedLog(self.into).entries({})]


async def test_the_downloads_add_up_to_the_whole_log_although_the_node_trims_it(tmp_path):
    node = FakeNode(tmp_path, [1, 1])
    for more, trimmed in (([], 0), ([1, 2], 0), ([], 3), ([2, 2], 3), ([3], 6)):
        node.terms += more
        node.trimmed = trimmed
        await node.log.update()
    assert node.downloaded_terms() == [1, 1, 1, 2, 2, 2, 3]


async def test_entries_that_a_node_has_lost_are_not_joined_to_its_new_ones(tmp_path):
    node = FakeNode(tmp_path, [1, 1, 1])
    await node.log.update()
    node.terms = []
    with pytest.raises(DownloadFailed, match="status 503"):
        await node.log.update()
    node.terms = [1, 2, 2, 2]
    await node.log.update()
    assert node.downloaded_terms() == [1, 2, 2, 2]


def power_cut(mechanism=POWER_CUT, silent=NAMES, rebooted=NAMES, last_write_s=9.9):
    return [
        Done(last_write_s, 0, "ok", log_index=7),
        *(Seen(10, name, boot_id="old") for name in NAMES),
        Invoke(10, 1, "trader", "submit"),
        Fault(10, mechanism, "n1, n2, n3", "injected", nodes=tuple(NAMES)),
        *(down(11, name) for name in silent),
        *(Seen(60, name, boot_id="new" if name in rebooted else "old") for name in NAMES),
    ]


@pytest.mark.parametrize(
    ("records", "count"),
    [
        (power_cut(), 1),
        (power_cut(mechanism="command"), 0),
        (power_cut(rebooted=NAMES[:2]), 0),
        (power_cut(rebooted=NAMES[1:]), 0),
        (power_cut(silent=NAMES[:2]), 0),
        (power_cut(last_write_s=1), 0),
    ],
)
def test_a_power_cut_counts_only_if_all_machines_stopped_amid_writes_and_started_again(records, count):
    assert counts(records, setup=Setup(0, SETUP.nodes, is_attached=True))["power-cut"] == count


def test_a_machine_with_the_same_boot_id_or_none_has_not_started_again():
    before = changed(boot_id="old")
    assert not_rebooted(["n2"], before, changed(boot_id="new")) == []
    for after in (before, changed(boot_id=""), overview(down=["n2"])):
        assert not_rebooted(["n2"], before, after) == ["n2"]


def away(name, round_trip_ms):
    return changed(members=(MemberView(name=name, raft="", api_url="", connected=True, round_trip_ms=round_trip_ms),))


def test_a_longer_round_trip_is_an_effect_until_it_is_short_again():
    slowdown = Slowdown(["n3"], away("n3", 0.5), [], 0)
    assert slowdown.evidence(away("n3", 2), 9) == slowdown.evidence(away("n2", 80), 9) == ""
    assert "to n3 rose from 0.5 to 80.0 ms" in slowdown.evidence(away("n3", 80), 9)
    assert slowdown.remainder(away("n3", 80), 10, 20)
    assert not slowdown.remainder(away("n3", 0.6), 10, 20)


def test_slower_writes_are_an_effect_until_they_are_fast_again():
    def writes_from(began_s, seconds):
        return [(began_s + number / 10, seconds if number % 4 == 0 else 0.005) for number in range(40)]

    writes = writes_from(0, 0.01)
    slowdown = Slowdown(["n1"], overview(), writes, 4)
    writes += writes_from(4, 0.02)
    assert slowdown.evidence(overview(), 8) == ""
    writes += writes_from(8, 0.25)
    assert "rose from 10 to 250 ms" in slowdown.evidence(overview(), 12)
    writes += writes_from(12, 0.25)
    assert slowdown.remainder(overview(), 12, 16)
    writes += writes_from(16, 0.01)
    assert not slowdown.remainder(overview(), 12, 20)


def test_each_check_shows_a_violation_before_any_shows_two_and_losses_come_first():
    found = [Violation(judge, "") for judge in ("witness", "witness", "book", "ledger", "durability", "durability")]
    ordered = [violation.judge for violation in by_importance(found)]
    assert ordered == ["durability", "ledger", "witness", "book", "durability", "witness"]
