"""Create a new cluster from a backup or a node's data directory. All its nodes start from one state.

The new cluster has its own name, identity, disk ids and token keys. It is built under a temporary name and renamed once
it is durable, so an interrupted restore leaves nothing that can be started.
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from consensus.config import ReplicaConfig
from consensus.errors import Fatal
from consensus.log.pinned_log import Applied
from consensus.log.recovery import LOG_DIRECTORY
from consensus.log.restore import create_data_directory
from node.backup import carried_secrets, identity, members, recording
from node.backup.archive import BackupError
from node.backup.cluster_names import may_descend, new_id
from node.backup.id_jump import IdJump, skip_ids
from node.backup.later_access import AccessReport, revoke_later_losses
from node.backup.later_data import LaterData
from node.backup.rebuild import rebuild
from node.backup.rescue import blocklist
from node.backup.revocations import ensure_administrator
from node.backup.sources import Source
from node.backup.stores import S3
from node.backup.tables import copy_to_nodes, gaps, open_tables, truncate_history
from node.host.config.loader import SECRETS_DIR, ClusterConfig, load_config, tables_of
from node.host.config.writer import to_toml
from node.host.runtime import entropy
from node.host.runtime.clock import SystemClock
from node.host.security import certificates, disk_identity, private_files, secrets
from node.host.security.secrets import ADMIN_USERNAME, Administrator
from node.terms.products import shipped
from storage import system
from storage.errors import StorageError
from storage.files import replace as replace_file
from storage.files import sync_directory

CONFIG_FILE: Final = "cluster.toml"
DATA_DIR: Final = "data"
STAGING_DIR: Final = "workshop"


@dataclass(frozen=True, slots=True)
class Restored:
    """A restored cluster, ready to start."""

    config: ClusterConfig
    index: int
    state_hash: str
    administrator: tuple[str, str] | None  # a name and its new password, if no administrator could log in
    time_ns: int = 0  # time of the restored state
    jump: IdJump = field(default=IdJump(0, 0))
    history_gaps: list[str] = field(default_factory=list)
    carried: list[str] = field(default_factory=list)  # names of the secrets that were copied
    missing_secrets: list[str] = field(default_factory=list)  # one message each
    missing_recording: str = ""  # a warning if the recording being played could not be copied
    new_authority: str = ""  # a warning if clients must trust a new CA
    unlisted: list[str] = field(default_factory=list)  # members of the old cluster that the configuration lacks
    made_absolute: dict[str, str] = field(default_factory=dict)  # settings that were relative paths, with new values
    access: AccessReport = field(default_factory=AccessReport)


@dataclass(frozen=True, slots=True)
class Options:
    """Options for restoring a backup: how many ids to skip, and where the old cluster's secrets and data are."""

    id_jump: int | None = None  # ids that every counter skips; None: by the age of the state
    secrets_dir: Path | None = None  # the old cluster's secrets directory
    later: LaterData | None = None  # where to look for later losses of access; a drill looks nowhere


DEFAULTS: Final = Options()


def into_directory(
    source: Source, to: int, config: ClusterConfig, directory: Path, options: Options = DEFAULTS
) -> Restored:
    """Restore the state after log entry `to` as a new cluster in `directory`. Blocks.

    The directory gets a `cluster.toml` based on `config` and a data directory for each node. On BackupError or
    SecretsError, no files are left behind.
    """
    raw = tables_of(config.path)
    is_related = may_descend(config.id, source.cluster) or may_descend(source.cluster, config.id)
    cluster = new_id(config.id) if config.id == source.cluster or is_related else config.id
    raw["cluster"] = {**raw["cluster"], "id": cluster, "data_dir": DATA_DIR}
    logged = members.logged_at(source, to) if config.id == source.cluster else None
    raw["nodes"] = members.node_tables(raw["nodes"], logged)
    unlisted = sorted(logged.names - {node.name for node in config.nodes}) if logged else []
    made_absolute = {}  # because the new file is in another directory
    for table, key in (("tls", "certificate"), ("tls", "key"), ("tls", "authority"), ("backup", "to")):
        value = raw.get(table, {}).get(key)
        if value and not value.startswith(S3) and not Path(value).is_absolute():
            raw[table][key] = made_absolute[f"[{table}] {key}"] = str((config.path.parent / value).absolute())
    note = f"# Written by `qaexchange restore`: cluster {source.cluster} as of entry {to}.\n\n"

    def build(place: Path) -> Restored:
        (place / CONFIG_FILE).write_text(note + to_toml(raw), "utf-8")
        return _make(
            source,
            to,
            load_config(place / CONFIG_FILE, environ={}),
            place / STAGING_DIR,
            options,
            _old_directories(source, config),
        )

    made = _build_atomically(directory, build)
    return replace(
        made, config=load_config(directory / CONFIG_FILE, environ={}), unlisted=unlisted, made_absolute=made_absolute
    )


def into_configured(source: Source, to: int, config: ClusterConfig, options: Options = DEFAULTS) -> Restored:
    """Restore the state after log entry `to` as a new cluster in the data directory that `config` names. Blocks. Raises
    BackupError or SecretsError, like `into_directory`.
    """
    if config.id == source.cluster:
        raise BackupError(
            f"{config.path}: cluster.id = {config.id!r} is the id of the backed-up cluster, whose nodes could then "
            "join the new one; choose another id, or use --to DIR to generate a configuration"
        )

    config.check_beginning()

    def build(place: Path) -> Restored:
        there = replace(config, data_dir=place, jwt_keys_path=place / SECRETS_DIR / "jwt.json")
        return _make(source, to, there, place / STAGING_DIR, options, _old_directories(source, config))

    return replace(_build_atomically(config.data_dir, build), config=config)


def _old_directories(source: Source, config: ClusterConfig) -> list[Path]:
    """Return the directories in which the old cluster's nodes may be, starting with the source itself."""
    own = source.path.parent if source.path.name == LOG_DIRECTORY else source.path
    return [own, *(config.node_dir(node.name) for node in config.nodes)]


def _venues(config: ClusterConfig) -> list[str]:
    """Return the codes of the exchanges that the product table or the configuration knows, such as SHFE."""
    names = (*shipped().products, *(one.exchange for one in config.contracts))
    return sorted({name.partition(".")[0] for name in (*names, *(one.instrument_id for one in config.instruments))})


def _make(
    source: Source, to: int, config: ClusterConfig, staging: Path, options: Options, old: Sequence[Path]
) -> Restored:
    """Create the data directories and secrets of a restored cluster. `staging` is a staging directory that is deleted
    afterwards. `old` are the old cluster's node directories.
    """
    carried = carried_secrets.read(options.secrets_dir)
    staging.mkdir(mode=0o700)
    disk_identity.create_founders(config)
    for node in config.nodes:
        if node.joins:
            disk_identity.join(config, node.name)
    directories = {node.name: config.node_dir(node.name) for node in config.founders}
    with ExitStack() as stack:
        tables = stack.enter_context(closing(open_tables(source, staging)))
        rebuilt = rebuild(source, to, tables=tables)
        tables = stack.enter_context(closing(truncate_history(tables, staging, to, rebuilt.open_day)))
        history_gaps = gaps(tables, staging)
        copy_to_nodes(tables, staging, list(directories.values()))
    access = AccessReport(to)
    if options.later is not None:
        access = revoke_later_losses(rebuilt.machine, to, source, options.later, staging)
    shutil.rmtree(staging)
    jump = IdJump.for_age(SystemClock().wall_ns() - rebuilt.time_ns)
    rebuilt.hub.private.skip(jump.trading)  # a socket that resumes from a number of the old cluster gets a reset
    if options.id_jump is not None:
        jump = IdJump(options.id_jump, options.id_jump)
    jump = skip_ids(rebuilt.machine, jump, _venues(config))
    known = rebuilt.machine.usernames.get(ADMIN_USERNAME)  # without this user, the first leader registers it
    administrator = None if known is None else ensure_administrator(rebuilt.machine, config.api.password_cost)
    identity.renew(rebuilt.machine)
    state = Applied(rebuilt.index, rebuilt.term, rebuilt.time_ns, rebuilt.machine.digest())
    for name, directory in directories.items():
        create_data_directory(ReplicaConfig(name, config.id, config.members(name), directory), state, rebuilt.body)
    shared_key = not rebuilt.machine.rules.extends_members or carried_secrets.shares_token_key(
        config, options.secrets_dir
    )
    if known is None:
        administrator = ADMIN_USERNAME, secrets.initialise(config, shared_key=shared_key)
    else:
        secrets.make(
            config, Administrator(username=known.username, password_hash=known.password_hash), shared_key=shared_key
        )
    private_files.replace(config.secrets_dir, carried)
    new_authority = carried_secrets.certify(config, options.secrets_dir) if certificates.needed(config) else ""
    missing = carried_secrets.missing(config, rebuilt.machine)
    if (blocked := old[0] / blocklist.FILE).exists():
        for name in directories:
            replace_file(config.node_dir(name) / blocklist.FILE, blocked.read_bytes())
    missing_recording = recording.carry(rebuilt.machine.playback, old, config)
    return Restored(
        config,
        rebuilt.index,
        rebuilt.state_hash,
        administrator,
        rebuilt.time_ns,
        jump,
        history_gaps,
        [*carried],
        missing,
        missing_recording,
        new_authority,
        access=access,
    )


def check_free(target: Path) -> None:
    """Raise BackupError unless the restore's `target` directory is empty or does not exist."""
    if target.exists() and (not target.is_dir() or any(target.iterdir())):
        raise BackupError(
            f"{target}: already exists and will not be overwritten. Choose another location, or move it away"
        )


def _build_atomically(target: Path, build: Callable[[Path], Restored]) -> Restored:
    """Let `build` fill a temporary directory, then rename it to `target`."""
    check_free(target)
    building = target.with_name(f"{target.name}.restoring-{entropy.random_bytes(4).hex()}")
    with _explained(target):
        target.parent.mkdir(parents=True, exist_ok=True)
        building.mkdir(mode=0o700)
        try:
            made = build(building)
            sync_directory(building)
            system.rename(building, target)  # the target is absent or an empty directory
        except BaseException:
            shutil.rmtree(building, ignore_errors=True)
            raise
        sync_directory(target.parent)
    return made


@contextmanager
def _explained(target: Path) -> Iterator[None]:
    try:
        yield
    except StorageError as error:
        raise BackupError(f"{target} was not created: {error}") from error
    except OSError as error:
        raise BackupError(f"{target} was not created: {error.filename}: {error.strerror or error}") from error
    except Fatal as error:
        raise BackupError(f"{target} was not created: {error}") from error
