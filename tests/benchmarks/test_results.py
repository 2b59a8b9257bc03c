"""The results page: what is published, and what it shows."""

from __future__ import annotations

import itertools
import re
import tempfile
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from xml.etree import ElementTree

import pytest
from msgspec import structs

from benchmarks import __main__ as runner
from benchmarks import repeats
from benchmarks.alternatives import offered_figures
from benchmarks.catalogue import BENCHMARKS, BESIDE_ETCD
from benchmarks.fixed_rate import Offered
from benchmarks.headline import summary
from benchmarks.headline.load import Sample
from benchmarks.headline.rounds import Measurements
from benchmarks.report import Figure, Report
from benchmarks.results import CHART, HERE, PAGE, USERS_CHART, Results
from benchmarks.run import BenchmarkFailed, Run, run
from benchmarks.users import plot


def made(name: str, report: Report, others: float = 0.0) -> Run:
    return Run(
        name=name, command=f"python -m benchmarks.{name}", commit="abc1234", began=datetime(2026, 12, 20, tzinfo=UTC),
        machine="2 × CPU", python="3.11.7", seconds=12.3, others=others, report=report,
    )  # fmt: skip


def measured(timeline: list[int], p50_ms: float, reads: int = 2_500, **errors: int) -> Measurements:
    sample = Sample(
        per_second=sum(timeline) / len(timeline), timeline=timeline, p50_ms=p50_ms, p99_ms=9, cpu_us={"leader": 20},
        megabytes=[280, 450, 300],
        counts={"requests": 100, "cancels": 37, "closes": 23, "fills": 28, **errors}, history_s=1.5,
    )  # fmt: skip
    return Measurements([0.05], [0.5], {scenario: [sample] for scenario in summary.TITLES}, [reads], [100.0])


def headline() -> Run:
    ours, theirs = (
        measured([30_000] * 25 + [18_000] * 10 + [30_000] * 25, 1.0, 5_600, elections=1),
        measured([10_000] * 60, 2),
    )
    timelines = {"this checkout": ours.samples["sustained"][0].timeline, "0.9.0": [10_000] * 60}
    return made("headline", Report("", list(summary.figures(ours, theirs, "0.9.0")), timelines))


def test_the_page_shows_todays_figures_once_and_the_saved_run_keeps_the_baselines(tmp_path: Path) -> None:
    results = Results(tmp_path)
    results.save(headline())
    page = (tmp_path / PAGE).read_text("utf-8")
    assert "| Batches of 100 | 28,000 per s | over 100,000 per s (**not reached**) |" in page
    assert page.count("5,600 per s") == 1 and "0.9.0" not in page
    saved = {one.name: (one.value, one.peer_value) for one in Results(tmp_path).runs["headline"].report.figures}
    assert saved["batches of 100"] == (28_000, 10_000)
    assert saved["REST reads of an account"] == (5_600, 2_500)
    assert saved["5,000 per second offered: median latency"] == (1, 2)
    assert saved["batches of 100: slowest 10 s"] == (18_000 / 28_000, 1)
    assert "1 × elections" in page
    assert results.missing("headline") == []
    assert all("28,000" in text for text in results.summaries().values()) and len(results.summaries()) == 2
    assert len(ElementTree.parse(tmp_path / CHART).findall("{*}polyline")) == 1


def test_the_page_has_the_same_headline_figures_without_a_release(tmp_path: Path) -> None:
    pages = []
    for theirs in (None, measured([10_000] * 60, 2)):
        figures = list(summary.figures(measured([30_000] * 60, 1), theirs, "0.9.0"))
        folder = tmp_path / str(len(pages))
        Results(folder).save(made("headline", Report("", figures)))
        pages.append((folder / PAGE).read_text("utf-8"))
    assert pages[0] == pages[1] and "| Single orders on 50 sockets | 30,000 per s |" in pages[0]


def test_the_readmes_give_the_ratios_to_etcd_and_name_the_machine(tmp_path: Path) -> None:
    results = Results(tmp_path)
    results.save(headline())
    for name in ("alternatives", "failover"):
        rows = [row for row in BESIDE_ETCD if row.benchmark == name]
        figures = [Figure(*pair, "") for row in rows for pair in ((row.figure, 4_500), (row.beside, 3_000))]
        results.save(made(name, Report("", figures)))
    english, chinese = results.summaries().values()
    assert 0 < english.find("two cores (CPU)") < english.find("p99 latency | 4,500  | 3,000  | 1.50 |")
    assert 0 < chinese.find("2 核机器（CPU）") < chinese.find(" 1.50 ")
    assert "| Outage when the leader's disk hangs | not measured |" in english
    hung = [Figure("hung disk, p50", 1.804, "s"), Figure("etcd, hung disk, p50", 0.36, "s")]
    results.save(made("hung_disk", Report("", hung)))
    assert all("| 1.8 s | 0.36 s | 5.01 |" in text for text in results.summaries().values())


def hung_disk(ours: float, theirs: float) -> Run:
    figures = [Figure("hung disk, p50", ours, "s"), Figure("etcd, hung disk, p50", theirs, "s")]
    return made("hung_disk", Report("", figures))


def test_a_ratio_to_etcd_is_the_median_and_range_of_all_runs_of_a_commit(tmp_path: Path) -> None:
    Results(tmp_path).save(headline())
    Results(tmp_path).save(structs.replace(hung_disk(9, 0.1), commit="older"))
    for ours, theirs in ((1.2, 0.2), (1.5, 0.5), (0.8, 0.4)):
        Results(tmp_path).save(hung_disk(ours, theirs))
    results = Results(tmp_path)
    for text in (results.page(), *results.summaries().values()):
        assert "| 1.2 s | 0.4 s | 3.00 (2.00\N{EN DASH}6.00) |" in text
    assert "We measured 3 runs" in results.page()


def test_a_full_run_repeats_the_ratios_to_etcd_half_an_hour_apart() -> None:
    names = list(itertools.chain(*repeats.parts(list(BENCHMARKS))))
    assert set(names) == set(BENCHMARKS)
    assert (names.count("hung_disk"), names.count("headline"), names.count("fix")) == (3, 3, 1)
    saved = hung_disk(1, 1)
    assert repeats.wait_s(saved, saved.began + timedelta(minutes=20)) == 612.3
    assert repeats.wait_s(saved, saved.began + timedelta(minutes=31)) == 0
    assert repeats.wait_s(made("fix", Report("", [])), saved.began) == 0


def test_a_resumed_run_measures_only_what_this_commit_lacks() -> None:
    settlement = run(replace(BENCHMARKS["settlement"], quick=("--accounts", "10")), quick=True)
    once = structs.replace(settlement, name="failover")
    of_another_machine = structs.replace(settlement, name="fix", machine="8 × other")
    of_another_commit = structs.replace(settlement, name="ctp", commit="older")
    saved = [settlement, repeats.add(once, once), of_another_machine, of_another_commit]
    planned = [["failover", "settlement", "year"], ["failover", "fix"], ["failover", "ctp"]]
    assert repeats.remaining(planned, saved) == [["year"], ["fix"], ["failover", "ctp"]]


def section(page: str, title: str) -> str:
    return page.partition(f"\n## {title}\n")[2].partition("\n## ")[0]


def test_the_page_has_no_goals_but_marks_the_claims_that_we_miss() -> None:
    page = Results().page()
    assert "goal" not in page
    assert "(**not reached**)" in page


def test_the_batch_rate_is_the_median_and_range_of_its_runs_to_two_digits(tmp_path: Path) -> None:
    for rate in (31_052, 21_759, 26_480):
        figures = list(summary.figures(measured([rate] * 60, 1), None, ""))
        Results(tmp_path).save(made("headline", Report("", figures)))
    results = Results(tmp_path)
    for text in (results.page(), *results.summaries().values()):
        assert "| 26,000 (22,000\N{EN DASH}31,000) " in text
        assert "26,480" not in text
    assert "memory of a node, median | 300 " in results.page()
    assert "memory of a node, peak | 450 " in results.page()


def test_an_election_in_an_earlier_headline_run_stays_on_the_page(tmp_path: Path) -> None:
    for errors in ({"elections": 2}, {}):
        figures = list(summary.figures(measured([30_000] * 60, 1, **errors), None, ""))
        Results(tmp_path).save(made("headline", Report("", figures)))
    assert "and cause 14 trades; 2 × elections." in Results(tmp_path).page()


def test_the_page_shows_the_order_mix_of_the_last_run_only(tmp_path: Path) -> None:
    for cancels in (32, 33):
        figure = Figure("batches of 100", 30_000, "per s", note=f"100 requests include {cancels} cancels")
        Results(tmp_path).save(made("headline", Report("", [figure])))
    assert "* Batches of 100: 100 requests include 33 cancels." in Results(tmp_path).page()


def test_the_page_opens_with_the_main_figures_and_says_at_which_load_orders_failed(tmp_path: Path) -> None:
    results = Results(tmp_path)
    results.save(headline())
    results.save(hung_disk(1.2, 0.2))
    load = "10,000 users at 1,000 orders per second: 7 unanswered"
    failures = Figure("failed orders and lost sockets", 7, "", note=load)
    results.runs["users"] = made("users", Report("", [failures]))
    page = results.page()
    assert re.findall(r"^## (.+)", page, re.MULTILINE)[0] == "In short"
    assert "| 1.2 s | 0.2 s | 6.00 |" in section(page, "In short")
    assert "28,000 per s" not in section(page, "In short")
    assert "| Failed orders and lost sockets | 7 |" in section(page, "Many users")
    assert load in section(page, "In short")


def test_the_manual_gets_each_clients_outage_with_and_without_a_balancer(tmp_path: Path) -> None:
    results = Results(tmp_path)
    direct = [
        Figure("this disk: fdatasync of 4 kB p50", 0.3, "ms"),
        Figure("FIX", 6, "s", note="5.00 to 7.00 s in 7 pauses"),
        Figure("REST", 0.5, "s", note="0.40 to 0.60 s in 7 pauses"),
    ]
    results.save(made("outages", Report("", direct)))
    results.save(made("balancer", Report("", [Figure("REST", 0.85, "s", note="0.50 to 7.70 s in 7 pauses")])))
    assert results.summaries()["docs/failover.md"].strip().splitlines()[2:] == [
        "| FIX | 6.00 (5.00 to 7.00) |  |",
        "| REST | 0.50 (0.40 to 0.60) | 0.85 (0.50 to 7.70) |",
    ]


def test_the_page_says_which_run_is_of_which_machine(tmp_path: Path) -> None:
    results = Results(tmp_path)
    results.save(headline())
    results.save(structs.replace(made("settlement", Report("", [], build="compiled")), machine="8 × other"))
    page = results.page()
    assert "on 8 cores (other), with Python 3.11.7, compiled: [settlement](results/settlement.json).\n" in page


def test_the_page_names_the_build_and_shows_an_hour_by_minute(tmp_path: Path) -> None:
    report = Report("", [Figure("mean rate", 30_000, "per s")], {"memory": [*range(101, 121)]}, "interpreted")
    Results(tmp_path).save(made("hour", report))
    page = (tmp_path / PAGE).read_text("utf-8")
    assert "Commit abc1234 on two cores (CPU), with Python 3.11.7, interpreted: [hour](results/hour.json)." in page
    assert "| minute | 1 | 2 | 5 | 10 | 20 |" in page and "| memory | 101 | 102 | 105 | 110 | 120 |" in page


def test_the_latency_by_subscribers_is_plotted_and_not_listed(tmp_path: Path) -> None:
    points = [plot.point("qaexchange", 50, 2), plot.point("qaexchange", 1_000, 3), plot.point("etcd", 50, 0.9)]
    Results(tmp_path).save(made("users", Report("", [*points, Figure("memory per idle socket", 12, "kB")])))
    page = (tmp_path / PAGE).read_text("utf-8")
    assert "| 12 kB |" in page and USERS_CHART in page and "with 50" not in page
    assert len(ElementTree.parse(tmp_path / USERS_CHART).findall("{*}circle")) == 3


def test_a_run_replaces_only_its_own_figures(tmp_path: Path) -> None:
    Results(tmp_path).save(headline())
    for microseconds in (230, 170):
        Results(tmp_path).save(made("settlement", Report("", [Figure("one account", microseconds, "µs")])))
    page = (tmp_path / PAGE).read_text("utf-8")
    assert "| 170 µs |" in page and "230" not in page and "28,000 per s" in page


@pytest.mark.parametrize(
    ("quick", "others", "published"), [(False, 0.0, True), (True, 0.0, False), (False, 0.9, False)]
)
def test_quick_and_busy_runs_are_not_published(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, quick: bool, others: float, published: bool
) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setattr(runner, "run", lambda benchmark, quick: made(benchmark.name, Report("", []), others))
    assert runner.measure(["settlement"], quick, tmp_path / "published") == (others == 0)
    assert (tmp_path / "published").exists() == published
    assert len(list(tmp_path.glob(f"*/{PAGE}"))) == 1


def test_a_full_run_measures_every_row_of_the_readmes_table(tmp_path: Path) -> None:
    results = Results(tmp_path)
    results.save(made("settlement", Report("", [])))
    in_readme = {"headline", "alternatives", "failover", "hung_disk"}
    others = {"outages", "balancer", "reconnect", "async_client", "holds", "settlement"}
    assert set(results.to_publish()) == in_readme | others
    assert results.missing("hung_disk") == ["hung disk, p50", "etcd, hung disk, p50"]


def test_the_page_puts_the_fixed_rates_beside_etcd_and_the_python_client(tmp_path: Path) -> None:
    figures = []
    for rate in (2_000, 5_000):
        figures += offered_figures("cluster", rate, [Offered([0.002] * 995 + [0.008] * 5, 0)])
        figures += offered_figures("etcd", rate, [Offered([0.004] * 1_000, 7 if rate == 5_000 else 0)])
    results = Results(tmp_path)
    results.save(made("headline", Report("", [Figure("5,000 per second offered: p99 latency", 30, "ms")])))
    assert "Latency at a fixed rate" not in results.page()
    results.save(made("alternatives", Report("", figures)))
    page = results.page()
    assert "| 2,000 per second, p99 | 2 ms | 4 ms | 0.50 |" in page
    assert "| 5,000 per second, p99.9 | 8 ms | 4 ms | 2.00 |" in page
    assert "| The same, p99 | 30 ms |" in page and page.count("| 30 ms |") == 1
    assert "etcd: 5,000 per second offered: 7 REFUSED." in page and page.count("REFUSED") == 1


def test_the_page_has_the_five_longest_holds_of_the_largest_exchange(tmp_path: Path) -> None:
    figures = [Figure(f"1,000 users: GET /{number}, slowly", 9 - number, "ms") for number in range(7)]
    figures += [Figure(f"10,000 users: GET /{number}, slowly", 10 + number, "ms") for number in range(7)]
    results = Results(tmp_path)
    results.save(made("holds", Report("", figures)))
    rows = [line for line in results.page().splitlines() if "GET /" in line]
    assert rows == [f"| `GET /{number}` slowly | {9 - number} ms | {10 + number} ms |" for number in (6, 5, 4, 3, 2)]


def test_the_page_is_generated_from_the_saved_runs() -> None:
    assert (HERE / PAGE).read_text("utf-8") == Results().page(), "run `python -m benchmarks --page`"


def test_the_published_figures_name_no_earlier_release() -> None:
    results = Results()
    for text in (results.page(), *results.summaries().values()):
        assert re.findall(r"\b0\.\d+\.\d+\b", text) == []


def test_the_published_results_are_of_one_commit_on_one_machine() -> None:
    assert len(Results().origins()) == 1, "run `python -m benchmarks`, and do not commit until it ends"


def test_slow_benchmark_is_stopped() -> None:
    endless = replace(BENCHMARKS["settlement"], arguments=("--accounts", "90000"), limit_s=0.5)
    with pytest.raises(BenchmarkFailed, match=r"longer than 0\.5 s"):
        run(endless, quick=False)


def test_the_manual_names_every_benchmark() -> None:
    manual = (HERE / "README.md").read_text("utf-8")
    assert set(BENCHMARKS) - set(re.findall(r"`([\w-]+)`", manual)) == set()
