"""`qaexchange serve`: run one node in the foreground."""

from __future__ import annotations

import logging
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from node.host import open_files
from node.host.config import linux_only
from node.host.config.loader import ClusterConfig, load_config
from node.host.errors import ConfigError
from node.host.native import fallback
from node.host.runtime import log_file, logs
from node.host.runtime import parent_watch as lifelines
from node.host.security import disk_identity
lazy from node.server import app

log = logging.getLogger(__name__)


def run(path: Path | None, name: str | None, *, lifeline: bool, form_without: Sequence[str] = ()) -> int:
    """Run one node until it is stopped, and return its exit status.

    Raises ConfigError, SecretsError, IdentityError or LifelineError.
    """
    config = load_config(path)
    node = config.node(name or disk_identity.only_local_node(config))
    if form_without:
        config = _without(config, node.name, form_without)
    logs.configure(node.name, config.log_level, form=config.log_format)
    for warning in linux_only.warnings(config):
        log.warning(warning)
    config = linux_only.without(config)
    fallback.watch(os.getpid())
    if lifeline:
        lifelines.exit_with_parent()
        log_file.start_rotation(config.log_path(node.name))
    open_files.raise_limit(config)
    return app.run_node(config, node.name)


def _without(config: ClusterConfig, own: str, absent: Sequence[str]) -> ClusterConfig:
    """Return the configuration with the members of `--form-without`. Raises ConfigError."""
    others = [node.name for node in config.nodes if node.name != own]
    for name in absent:
        if name not in others:
            raise ConfigError(f"--form-without {name!r}: must be another node ({', '.join(others) or 'none'})")
    if 2 * sum(node.name in absent for node in config.founders) >= len(config.founders):
        raise ConfigError(
            f"--form-without {', '.join(absent)}: a majority of the {len(config.founders)} initial members must remain"
        )
    return replace(config, form_without=tuple(absent))
