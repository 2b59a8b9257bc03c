"""The runbooks' commands run on the cluster of docs/deployment.md, and print what the runbooks show."""

import re
from pathlib import Path

import pytest

import chaos
from chaos.lab.network import OUTSIDE
from tests.machines import simulated_machines
from tests.markdown_steps import steps_in

pytestmark = pytest.mark.slow

RUNBOOKS = Path(chaos.__file__).parent / "runbooks"
ALERTS = RUNBOOKS.parents[1] / "docs" / "alerts.md"  # has commands for each alert
PAGES = (*sorted(path for path in RUNBOOKS.glob("*.md") if path.stem != "README"), ALERTS)


def steps(text):
    """Return the steps in execution order. The last section causes the failure, again for each `## If` alternative."""
    text, _, trouble = text.partition("\n## Practise")
    if found := re.search(r"continue with step (\d) of\s+\[.*?\]\((.*?)\)", text):
        other = (RUNBOOKS / found[2]).read_text("utf-8")
        text += other[other.index(f"\n**{found[1]}. ") : other.index("\n## Practise")]
    opening, *alternatives = text.split("\n## If ")
    return steps_in(trouble + opening + trouble.join(alternatives))


@pytest.mark.timeout(900)
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_runbook_resolves_its_failure(page, tmp_path, qaexchange):
    with simulated_machines(tmp_path, qaexchange) as machines:
        machines.deploy()
        machines.run(OUTSIDE, "qaexchange join bundles/clients.tar.gz --to trader")
        for step in steps(page.read_text("utf-8")):
            machines.follow(step)
        # A trader who changed nothing still connects, and finds the order from before the failure.
        assert "577.74" in machines.run(OUTSIDE, "cd ~/trader\nqaexchange order list --as ada")
    for machine in tmp_path.glob("node-?"):
        assert len({path.name for path in machine.glob("**/tls/*.key")}) <= 1, "a machine holds only its own key"
