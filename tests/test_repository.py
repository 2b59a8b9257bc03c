"""Repository-wide checks: import layering, types, style, and no hard-coded hosts or machine paths."""

from __future__ import annotations

import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from tests.install.bounds import PROJECT, lowest

ROOT = Path(__file__).parents[1]
BIN = Path(sys.executable).parent
AGREED = {
    ".ci",
    ".gitattributes",
    ".github",  # in a fork that has copied .ci/github.yml
    ".gitignore",
    "ARCHITECTURE.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "LICENSE",
    "README.md",
    "README.zh.md",
    "SECURITY.md",
    "api",
    "benchmarks",
    "chaos",
    "cluster.toml",
    "consensus",
    "constraints.txt",
    "deploy",
    "docs",
    "examples",
    "monitoring",
    "node",
    "pyproject.toml",
    "storage",
    "tests",
}


def run(*command: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True)


@pytest.mark.timeout(900)  # the slowest check takes a minute on an idle core
@pytest.mark.parametrize(
    "command",
    [
        ("ruff", "check", "."),
        ("ruff", "format", "--check", "."),
        ("lint-imports", "--no-cache"),
    ],
    ids=lambda command: " ".join(command),
)
def test_static_check_passes(command: tuple[str, ...]) -> None:
    result = run(str(BIN / command[0]), *command[1:])
    assert result.returncode == 0, result.stdout + result.stderr


def test_every_dependency_is_pinned_without_a_host() -> None:
    lines = [line for line in (ROOT / "constraints.txt").read_text().splitlines() if line and not line.startswith("#")]
    assert all(re.fullmatch(r"[A-Za-z0-9._-]+==[A-Za-z0-9.]+(; [a-z0-9_. \"=!]+)?", line) for line in lines)
    pinned = {re.sub(r"[-_.]+", "-", line.partition("==")[0]).lower() for line in lines}
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    extras = project["optional-dependencies"] | {"vnpy": []}  # its users have their own version
    wanted = [*project["dependencies"], *(spec for specs in extras.values() for spec in specs)]
    names = {re.sub(r"[-_.]+", "-", re.split(r"[=<>;\[]", spec)[0]).lower() for spec in wanted}
    assert names <= pinned


def test_every_package_that_users_install_has_a_lower_bound() -> None:
    wanted = list(PROJECT["dependencies"])
    for extra, requirements in PROJECT["optional-dependencies"].items():
        if extra not in ("dev", "docs"):
            wanted += requirements
    assert len(lowest(wanted)) == len(wanted)


def test_no_tracked_file_names_a_registry_host_or_a_path_of_a_machine() -> None:
    tracked = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, text=True, check=True)
    forbidden = re.compile(r"pypi\.org|pythonhosted|registry\.npmjs|/root/|/home/\w|/work/")
    found = []
    for name in tracked.stdout.split("\0"):
        path = ROOT / name
        if not name or path == Path(__file__) or not path.is_file():
            continue
        text = path.read_bytes().decode("utf-8", errors="ignore")
        found += [f"{name}: {match.group()}" for match in forbidden.finditer(text)]
    assert found == []


def test_nothing_refers_to_a_folder_beside_the_checkout() -> None:
    found = run("git", "grep", "-lE", r"\.\./shared([^-a-z]|$)|\bshared/(data|design|spec|cases|findings)")
    assert found.stdout.split() == []


def test_top_level_has_only_the_expected_entries() -> None:
    tracked = subprocess.run(["git", "ls-files"], cwd=ROOT, capture_output=True, text=True, check=True).stdout.split()
    assert {name.split("/")[0] for name in tracked} <= AGREED
