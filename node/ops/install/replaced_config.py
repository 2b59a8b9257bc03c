"""Tells the operator what `join --replace` does to a machine's `cluster.toml`, which may have been edited there."""

from __future__ import annotations

import os
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec

from node.host.errors import ConfigError
from node.host.runtime.old_copies import keep_copy
from node.host.runtime.text_files import text_of


def is_replaced_at_start() -> bool:
    """Return True in a container whose next start replaces its settings and keys (`deploy/start`)."""
    return os.environ.get("QAEXCHANGE_REPLACE") == "yes"


def refuse_temporary_edit(remedy: str) -> None:
    """Raise ConfigError if the next start would undo an edit of the settings or keys."""
    if is_replaced_at_start():
        raise ConfigError(
            "this container installs its bundle again at every start (QAEXCHANGE_REPLACE=yes), which would undo the "
            f"change, so nothing was changed. Change the bundle instead. With the Helm chart, {remedy}"
        )


def keep_old(path: Path, new: bytes) -> list[str]:
    """Copy the file aside if it differs from `new`. Return the lines that describe the change. Raises ConfigError."""
    try:
        if not path.exists() or (old := path.read_bytes()) == new:
            return []
        copy = keep_copy(path)
    except OSError as error:
        raise ConfigError(f"{path}: cannot keep a copy: {error.strerror}. Nothing was changed") from error
    kept = f"Replaced {path}; the old file is {copy.name}."
    try:
        changes = list(_changes(_settings(old), _settings(new)))
    except ValueError:
        return [f"{kept} It is not valid TOML, so compare the two yourself."]
    if not changes:
        return [f"{kept} No setting has changed."]
    advice = "To keep an old value, set it where the bundle was made; see docs/operating.md#change-a-setting."
    return [f"{kept} These settings have changed:", *changes, advice]


def _settings(data: bytes) -> dict[str, Any]:
    """Return each value under a name such as `[api] workers`. An array of tables is one value."""
    settings = {}
    for table, content in tomllib.loads(text_of(data)).items():
        if isinstance(content, dict):
            settings.update({f"[{table}] {key}": value for key, value in content.items()})
        else:
            settings[f"[[{table}]]"] = content
    return settings


def _changes(old: dict[str, Any], new: dict[str, Any]) -> Iterator[str]:
    for key in old | new:
        if old.get(key) == new.get(key):
            continue
        if key.startswith("[["):
            yield f"  {key}"
        else:
            yield f"  {key}: {_shown(old.get(key))} -> {_shown(new.get(key))}"


def _shown(value: object) -> str:
    return "not set" if value is None else msgspec.json.encode(value).decode()
