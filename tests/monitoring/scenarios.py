"""Evaluation of the alert rules with `promtool`, on metrics scraped from real nodes before and during a fault."""

from __future__ import annotations

import json
import re
import subprocess
import time
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Any

import httpx
import yaml
from prometheus_client.parser import text_string_to_metric_families

from node.host.config.loader import ClusterConfig
from node.ops.monitoring import monitoring_files
from tests.monitoring import promtool

RULES = monitoring_files.directory() / monitoring_files.RULES
ASKED = frozenset(re.findall(r"\bqaexchange_\w+(?!\w|:)", RULES.read_text("utf-8")))
HEALTHY_S = 20 * 60  # healthy time before the fault; longer than any alert's window, except those of hours or days
MOMENT = "_timestamp_seconds"
CLOCK = "qaexchange_clock_seconds{"
# A busy machine also causes latency and elections, so these count only when they are the injected fault.
BUSY = {
    "_bucket{": {"ExchangeCommitsSlow", "ExchangeSyncsSlow"},
    "qaexchange_raft_term{": {"ExchangeLeaderUnsteady"},
    CLOCK: {"ExchangeAllClocksOff"},  # likewise, because other faults move the clocks to let time pass
}


@cache
def alerts() -> dict[str, dict[str, Any]]:
    groups = yaml.safe_load(RULES.read_text("utf-8"))["groups"]
    return {rule["alert"]: rule for group in groups for rule in group["rules"] if "alert" in rule}


def seconds(duration: str) -> int:
    """
    >>> seconds("1h"), seconds("15s")
    (3600, 15)
    """
    return int(duration[:-1]) * {"s": 1, "m": 60, "h": 3600, "d": 86_400}[duration[-1]]


@dataclass(frozen=True)
class Scrape:
    """One scrape of all nodes: the value of each series, and which series are counters."""

    at_s: float
    values: dict[str, float]
    growing: frozenset[str]


async def scrape(config: ClusterConfig, http: httpx.AsyncClient) -> Scrape:
    """Scrape all nodes. As in Prometheus, a node that does not respond is down and has no metrics."""
    values: dict[str, float] = {}
    growing = set()
    for node in config.nodes:
        where = {"instance": node.name}
        up = _series("up", where)
        try:
            text = (await http.get(f"{node.api_url}/metrics")).text
        except httpx.TransportError:
            values[up] = 0
            continue
        values[up] = 1
        for family in text_string_to_metric_families(text):
            for sample in family.samples:
                is_absent_problem = sample.name == "qaexchange_problem" and not sample.value  # saves promtool time
                if sample.name in ASKED and not is_absent_problem:
                    series = _series(sample.name, where | sample.labels)
                    values[series] = sample.value
                    if family.type in ("counter", "histogram"):
                        growing.add(series)
    return Scrape(time.time(), values, frozenset(growing))


def _series(name: str, labels: dict[str, str]) -> str:
    return name + "{" + ",".join(f'{label}="{value}"' for label, value in labels.items()) + "}"


@dataclass(frozen=True)
class Scenario:
    """A healthy period followed by a fault that lasts long enough for the expected alerts to fire."""

    name: str
    fires: frozenset[str]
    calm: Scrape
    trouble: Scrape

    @property
    def lasts_s(self) -> int:
        return max(seconds(alerts()[name].get("for", "0s")) for name in self.fires) + 10 * 60

    def series(self, step_s: int) -> list[dict[str, str]]:
        """Return the input series for `promtool`. Each scenario is a separate job."""
        return [
            {
                "series": series.replace("{", f'{{job="{self.name}",', 1),
                "values": self._values(series, step_s),
            }
            for series in sorted(self.calm.values.keys() | self.trouble.values.keys())
            if not any(part in series and not self.fires & names for part, names in BUSY.items())
        ]

    def expected(self, step_s: int) -> list[dict[str, Any]]:
        """Return the expectations: no alerts before the fault, then exactly the expected ones."""
        return [self._fire(HEALTHY_S - step_s, []), self._fire(HEALTHY_S + self.lasts_s - step_s, self.fires)]

    def _fire(self, at_s: int, names: Iterable[str]) -> dict[str, Any]:
        return {
            "expr": f'group by (alertname) (ALERTS{{alertstate="firing",job="{self.name}"}})',
            "eval_time": f"{at_s}s",
            "exp_samples": [{"labels": f'{{alertname="{name}"}}', "value": 1} for name in sorted(names)],
        }

    def _values(self, series: str, step_s: int) -> str:
        calm, trouble = HEALTHY_S // step_s, self.lasts_s // step_s
        if not series.startswith(CLOCK):
            return f"{self._before(series, calm)} {self._then(series, trouble)}"
        before_s = round(self.calm.values[series] - self.calm.at_s)
        then_s = round(self.trouble.values[series] - self.trouble.at_s) + HEALTHY_S
        return f"{before_s}+{step_s}x{calm - 1} {then_s}+{step_s}x{trouble - 1}"

    def _before(self, series: str, steps: int) -> str:
        value = self._value(self.calm, series)
        return f"_x{steps}" if value is None else f"{value}+0x{steps - 1}"

    def _then(self, series: str, steps: int) -> str:
        """Extend a series through the fault. Counters keep growing as they did between the two scrapes."""
        value = self._value(self.trouble, series)
        if value is None:
            return f"_x{steps}"
        grown = value - self.calm.values.get(series, 0) if series in self.trouble.growing else 0
        return f"{value}{grown:+}x{steps - 1}"

    def _value(self, scrape: Scrape, series: str) -> float | None:
        """Return a series' value, shifting timestamps to promtool's clock, which starts at 0."""
        value = scrape.values.get(series)
        if value is None or not series.partition("{")[0].endswith(MOMENT):
            return value
        return round(value - self.trouble.at_s + HEALTHY_S)


def run_promtool(stories: Sequence[Scenario], directory: Path) -> str:
    """Run the scenarios through `promtool` and return its failures, or an empty string."""
    path, reported = directory / "tests.yml", ""  # JSON is valid YAML
    for step_s, chosen in (
        (120, [story for story in stories if story.lasts_s < 3_600]),
        (600, [story for story in stories if story.lasts_s >= 3_600]),
    ):
        test = {
            "interval": f"{step_s}s",
            "input_series": [one for story in chosen for one in story.series(step_s)],
            "promql_expr_test": [one for story in chosen for one in story.expected(step_s)],
        }
        path.write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": f"{step_s}s", "tests": [test]}))
        ran = subprocess.run([promtool(), "test", "rules", str(path)], capture_output=True, text=True)
        reported += "" if ran.returncode == 0 else ran.stdout + ran.stderr
    return reported
