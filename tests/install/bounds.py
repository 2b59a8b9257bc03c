"""Prints the lowest allowed version of each dependency, as a constraints file."""

import tomllib
from pathlib import Path

from packaging.requirements import Requirement
from packaging.specifiers import SpecifierSet

PROJECT = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text("utf-8"))["project"]


def lowest(requirements=PROJECT["dependencies"]):
    """Return each requirement pinned to its lower bound."""
    pinned = []
    for requirement in map(Requirement, requirements):
        bounds = [clause.version for clause in requirement.specifier if clause.operator in (">=", "==")]
        assert bounds, f"{requirement} has no lower bound"
        requirement.specifier = SpecifierSet(f"=={bounds[0]}")
        pinned.append(str(requirement))
    return pinned


if __name__ == "__main__":
    print(*lowest(), sep="\n")
