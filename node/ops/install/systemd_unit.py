"""Generation, installation and removal of a node's systemd unit.

`systemctl` starts and stops the service; `node.host.runtime.sd_notify` reports the node's state to systemd.
"""

from __future__ import annotations

import os
import pwd
import sys
from pathlib import Path
from typing import Final

from node.host import open_files
from node.host.config.loader import ENVIRONMENT, ClusterConfig
from node.host.errors import OperatorError
from node.host.runtime import entropy
from node.ops.doctor.disks import ownership_problem
from node.ops.install.preflight import startup_problems
from storage import system

DIRECTORY: Final = Path("/etc/systemd/system")
USER: Final = "qaexchange"
LOW_PORT: Final = 1_024  # binding a lower port needs CAP_NET_BIND_SERVICE
FILES_MIN: Final = 65_536
MADE_BY: Final = (
    "# Made by `qaexchange service install`, which replaces it as a whole (--replace); put changes of your own"
)
UNIT_BYTES_MAX: Final = 65_536
HOMES: Final = (Path("/home"), Path("/root"), Path("/run/user"))
_TEMPORARY: Final = (Path("/tmp"), Path("/var/tmp"))  # noqa: S108 (only compared)

_UNIT: Final = """\
{made_by}
# into a drop-in (`systemctl edit {unit}`).
[Unit]
Description=qaexchange node {node} of cluster {cluster}
Wants=network-online.target
After=network-online.target time-sync.target
RequiresMountsFor={directory}
# Retry without limit: the node stays a member, and its address or disk may appear late.
StartLimitIntervalSec=0

[Service]
Type=notify
User={user}
{environment}ExecStart={command}
# The node replays its log before it is ready, which can take a long time.
TimeoutStartSec=infinity
Restart=on-failure
RestartSec=2
# These need an operator. 2: invalid configuration or secrets. 70: continuing could lose acknowledged writes.
RestartPreventExitStatus=2 70
# If the kernel kills a helper process (snapshot, history, API worker) for lack of memory, the node replaces it.
OOMPolicy=continue

# SIGTERM goes only to the node, which transfers leadership, notifies clients and syncs its log before its helpers exit.
KillSignal=SIGTERM
KillMode=mixed
TimeoutStopSec=60

LimitNOFILE={files}
LimitCORE=0
UMask=0077

ProtectSystem=strict
ReadWritePaths={writes}
CacheDirectory=qaexchange
ProtectHome={home}
PrivateTmp={private_tmp}
PrivateDevices=yes
ProtectClock=yes
ProtectControlGroups=yes
ProtectHostname=yes
ProtectKernelLogs=yes
ProtectKernelModules=yes
ProtectKernelTunables=yes
ProtectProc=invisible
NoNewPrivileges=yes
CapabilityBoundingSet={capabilities}
AmbientCapabilities={capabilities}
RestrictAddressFamilies=AF_INET AF_INET6 AF_UNIX
RestrictNamespaces=yes
RestrictRealtime=yes
RestrictSUIDSGID=yes
LockPersonality=yes
SystemCallArchitectures=native
SystemCallFilter=@system-service
SystemCallFilter=~@privileged
SystemCallErrorNumber=EPERM

[Install]
WantedBy=multi-user.target
"""


class ServiceError(OperatorError):
    """A unit file cannot be written or removed; nothing was changed."""


def name_of(node: str) -> str:
    """Return the name of a node's systemd unit.

    >>> name_of("n1")
    'qaexchange-n1.service'
    """
    return f"qaexchange-{node}.service"


def is_installed(node: str) -> bool:
    """Return True if the node is a service on this machine."""
    return (DIRECTORY / name_of(node)).exists()


def how_to_start(node: str) -> str:
    """Return instructions for starting a stopped node."""
    if is_installed(node):
        return f"run `systemctl start {name_of(node)}` (its log: `journalctl -u {name_of(node)}`)"
    return f"run `qaexchange serve --node {node}` on its machine"


def text_of(config: ClusterConfig, node: str, user: str) -> str:
    """Return the text of a systemd unit that runs a node with this program and its environment overrides.

    Raises ConfigError or ServiceError.
    """
    table = config.node(node)
    directory = config.node_dir(node)
    program = _program()
    overrides = {name: os.environ[name] for name in ENVIRONMENT[1:] if os.environ.get(name)}
    paths = {"QAEXCHANGE_DATA_DIR": str(config.data_dir), "QAEXCHANGE_JWT_KEYS": str(config.jwt_keys_path)}
    environment = [f"Environment={_quoted(f'{name}={paths.get(name, value)}')}\n" for name, value in overrides.items()]
    used = [*_read_by_all(config), directory, config.secrets_dir, config.jwt_keys_path]
    if config.api.shared_memory:
        used.append(Path(config.api.shared_memory))
    at_home, in_tmp = (any(path.is_relative_to(one) for path in used for one in where) for where in (HOMES, _TEMPORARY))
    command = [*program, "serve", "--node", node, "--config", str(config.path)]
    return _UNIT.format(
        made_by=MADE_BY,
        unit=name_of(node),
        node=node,
        cluster=config.id,
        user=user,
        directory=_quoted(str(directory)),
        writes=" ".join(_quoted(str(path)) for path in _written(config, directory)),
        environment="".join(environment),
        command=" ".join([_quoted(command[0]), *(_quoted(word).replace("$", "$$") for word in command[1:])]),
        files=max(FILES_MIN, open_files.needed(config)),
        home="read-only" if at_home else "yes",
        private_tmp="no" if in_tmp else "yes",
        capabilities="CAP_NET_BIND_SERVICE"
        if min(one.port for one in (table.api_bind, table.raft_bind, table.fix_bind) if one) < LOW_PORT
        else "",
    )


def _written(config: ClusterConfig, directory: Path) -> list[str]:
    """Return the paths that a node may write. A leading `-` tells systemd that the path may be missing."""
    paths, to, memory = [str(directory)], config.backup.to, config.api.shared_memory
    if to and "://" not in to:
        paths.append(f"-{(config.path.parent / to).resolve()}")
    if memory and not Path(memory).is_relative_to("/dev"):  # ProtectSystem=strict leaves /dev writable
        paths.append(f"-{memory}")
    return paths


def install(config: ClusterConfig, node: str, user: str, directory: Path, *, replace: bool) -> tuple[Path, bool]:
    """Write a node's systemd unit file. Return its path, and False if it was already up to date. Raises ConfigError or
    ServiceError.
    """
    text = text_of(config, node, user)
    _check_user(user)
    path = directory / name_of(node)
    found = _read(path)
    if found == text:
        return path, False
    if found is not None and not replace:
        raise ServiceError(
            f"{path} already exists and differs (`qaexchange service show --node {node} | diff {path} -`); nothing "
            "was changed. Use --replace to overwrite it"
        )
    _write(path, text)
    return path, True


def uninstall(node: str, directory: Path) -> Path:
    """Remove a node's unit file, keeping its data. Raises ServiceError."""
    name = name_of(node)
    path = directory / name
    found = _read(path)
    if found is None:
        raise ServiceError(f"{path}: there is no such unit; nothing was changed")
    if not found.startswith(MADE_BY):
        raise ServiceError(f"{path}: was not created by `qaexchange service install`; nothing was changed")
    if any(directory.glob(f"*.wants/{name}")):
        raise ServiceError(f"{name} is enabled: run `systemctl disable --now {name}` first; nothing was changed")
    try:
        path.unlink()
    except OSError as error:
        raise _service_error(path, error) from error
    return path


def obstacles(config: ClusterConfig, node: str, user: str) -> list[str]:
    """Return the problems that would stop the service from starting as `user`."""
    found = list(startup_problems(config, node))
    if not found and (problem := ownership_problem(config, config.node_dir(node), pwd.getpwnam(user).pw_uid)):
        found.append(problem)
    account = pwd.getpwnam(user)
    groups = {account.pw_gid, *os.getgrouplist(user, account.pw_gid)}
    closed = {path: part for path in _read_by_all(config) if (part := _closed(path, account.pw_uid, groups))}
    for part in dict.fromkeys(closed.values()):
        path = next(path for path in closed if closed[path] == part)
        found.append(
            f"{user} cannot access {path}: {part} has permissions that exclude this user; move it to a "
            "world-readable location such as /opt"
        )
    return found


def _read_by_all(config: ClusterConfig) -> list[Path]:
    """Return the paths that a node must be able to read but does not own: the program, the interpreter, the package,
    the configuration and the TLS files.
    """
    tls = config.tls
    shown = [config.path.parent / name for name in (tls.certificate, tls.key, tls.authority) if name]
    return [Path(_program()[0]), Path(sys.executable).resolve(), Path(__file__).resolve(), config.path, *shown]


def _program() -> list[str]:
    """Return the command that runs qaexchange: the script next to this interpreter, or `python -m node`."""
    script = Path(sys.executable).with_name("qaexchange")
    return [str(script)] if script.exists() else [sys.executable, "-P", "-m", "node"]


def _check_user(user: str) -> None:
    try:
        account = pwd.getpwnam(user)
    except KeyError:
        raise ServiceError(
            f"user {user!r} does not exist; create it with `useradd --system --shell /usr/sbin/nologin {user}`"
        ) from None
    if account.pw_uid == 0:
        raise ServiceError(f"--user {user}: a node must not run as root; name an unprivileged user")


def _closed(path: Path, user: int, groups: set[int]) -> Path | None:
    """Return the first component of `path` that `user` cannot read or traverse.

    Return None if all components are accessible, or if one does not exist.
    """
    for part in [*reversed(path.parents), path]:
        try:
            has = part.stat()
        except OSError:
            return None
        shift = 6 if has.st_uid == user else 3 if has.st_gid in groups else 0
        if not has.st_mode >> shift & (0o1 if part.is_dir() else 0o4):
            return part
    return None


def _quoted(text: str) -> str:
    """Quote a value for a unit file (systemd.syntax(7)). Raises ServiceError if it has control characters.

    >>> _quoted("/srv/qa"), _quoted("/srv/100% ours")
    ('/srv/qa', '"/srv/100%% ours"')
    """
    if not text.isprintable():
        raise ServiceError(f"{text!r}: paths in a unit file cannot contain control characters; rename it")
    text = text.replace("%", "%%")
    if text.replace("/", "").replace("-", "").replace(".", "").replace("_", "").isalnum():
        return text
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _read(path: Path) -> str | None:
    try:
        if not path.is_symlink() and not path.exists():
            return None
        with path.open("rb") as file:
            return file.read(UNIT_BYTES_MAX).decode("utf-8", "replace")
    except OSError as error:
        raise _service_error(path, error) from error


def _write(path: Path, text: str) -> None:
    """Write the file atomically."""
    new = path.with_name(f".{path.name}.{entropy.random_bytes(6).hex()}")
    try:
        descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644)
        with os.fdopen(descriptor, "w", encoding="utf-8") as file:
            os.fchmod(descriptor, 0o644)  # regardless of the umask
            file.write(text)
            file.flush()
            system.os.fsync(descriptor)
        system.rename(new, path)
    except OSError as error:
        new.unlink(missing_ok=True)
        raise _service_error(path, error) from error


def _service_error(path: Path, error: OSError) -> ServiceError:
    hint = "; run this as root (`sudo`)" if isinstance(error, PermissionError) else ""
    return ServiceError(f"{path}: {error.strerror or error}{hint}; nothing was changed")
