"""What the last release's manual showed still exists, unless the changelog gives an upgrade step for it."""

import re
from pathlib import Path

import pytest

from chaos.lab import released
from tests.released import interfaces, names, signatures, surface

ROOT = Path(__file__).parents[2]
LAST = released.versions()[-1]


def upgrade_steps(changelog):
    """Return the code spans of the changelog's section "Upgrading from" the last release."""
    section = changelog.partition(f"### Upgrading from {LAST}\n")[2].partition("\n##")[0]
    return re.findall(r"`([^`\n]+)`", section)


def changed_name(problem):
    """Return the function, field, command, option, route or metric that a problem is about."""
    first, *rest = problem.split()
    if first == "qaexchange":
        return rest[-1] if rest[-1].startswith("-") else " ".join(rest)
    if first == "metric" or first.isupper():
        return rest[0]
    return re.split(r"[:.]", first)[-1]


def unannounced(problems, steps):
    text = "\n".join(steps).replace("qaexchange_", "")  # the prefix of metrics
    return [one for one in problems if not re.search(rf"(?<![\w-]){re.escape(changed_name(one))}(?![\w-])", text)]


@pytest.mark.parametrize("check", [names, signatures, interfaces, surface], ids=lambda one: one.__name__.split(".")[-1])
def test_every_break_has_an_upgrade_step(check):
    recording = Path(__file__).with_name(LAST) / Path(check.__file__).with_suffix(".txt").name
    recorded = recording.read_text("utf-8").splitlines()
    assert len(recorded) > 20
    steps = upgrade_steps((ROOT / "CHANGELOG.md").read_text("utf-8"))
    assert unannounced(check.problems(recorded), steps) == []


def test_the_checks_notice_what_is_gone():
    assert list(names.problems(["qaexchange NewOrder OldOrder"])) == ["qaexchange:OldOrder"]
    assert list(signatures.problems(["qaexchange:SyncClient.gone"])) == ["qaexchange:SyncClient.gone"]
    assert list(interfaces.problems(["read qaexchange:Order price gone"])) == ["qaexchange:Order.gone"]
    assert surface.problems(["qaexchange up --play", "qaexchange up --gone"]) == ["qaexchange up --gone"]


def test_only_an_upgrade_step_from_the_last_release_excuses_a_break():
    changelog = (
        f"### Upgrading from {LAST}\n| `client.end_key()`, `key end`, `--may-not` | the fund is gone |\n"
        "### Clients\n* `--end-keys`\n### Upgrading from 0.1.0\n`archive_days`\n"
    )
    announced = ["qaexchange:SyncClient.end_key", "qaexchange key end", "qaexchange key create --may-not"]
    others = [
        "qaexchange:SyncClient.fund",
        "qaexchange key create --may",
        "qaexchange user password --end-keys",
        "metric archive_days",
        "GET /api/order",
    ]
    assert unannounced(announced + others, upgrade_steps(changelog)) == others
