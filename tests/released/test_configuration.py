"""The `cluster.toml` of every release still loads."""

import tomllib
from pathlib import Path

import pytest

from chaos.lab import released
from node.host.config.loader import config_of
from node.host.errors import ConfigError

NODE = '[cluster]\nid = "t"\n[[nodes]]\nname = "n1"\nraft = "127.0.0.1:7101"\napi = "127.0.0.1:8101"\n'


def load(text):
    return config_of(Path("cluster.toml"), text, {})


@pytest.mark.parametrize("version", released.versions())
def test_the_file_of_a_release_loads_with_its_values(version):
    try:
        text = released.config_text(version)
    except released.NoRelease as reason:
        pytest.skip(f"earlier releases come from git history: {reason}")
    tables, config = tomllib.loads(text), load(text)
    assert [node.name for node in config.nodes] == [node["name"] for node in tables["nodes"]]
    history = tables.get("history", {})
    history.pop("workers", None)
    assert {key: getattr(config.history, key) for key in history} == history


@pytest.mark.parametrize("value", ['"auto"', "0", "1"])
def test_history_workers_is_dropped_and_the_other_keys_count(value):
    config = load(f"{NODE}[api]\nworkers = 2\n[history]\nworkers = {value}\nkeep_days = 9\n")
    assert (config.history.keep_days, config.api.workers) == (9, 2)


@pytest.mark.parametrize(
    ("text", "key"), [(f"{NODE}[history]\nworker = 1\n", "worker"), (f"history = 1\n{NODE}", "history")]
)
def test_other_mistakes_in_that_table_are_still_errors(text, key):
    with pytest.raises(ConfigError, match=key):
        load(text)
