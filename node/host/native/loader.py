"""Import hook that loads the hot modules of `node.exchange`, and a few others, from a native build made by mypyc.

A build is keyed by the source of those modules, of all files in `node.exchange`, and by the Python version. After an
edit, no build matches, so the edited source runs interpreted. `node.host.native.build` creates builds in this package
for a wheel or a service, or else in the user's cache.
The compiled and interpreted exchanges produce identical events and can be mixed in one cluster.

A process must import this module first, because modules that are already imported stay interpreted.
"""

from __future__ import annotations

import os
import sys
import zlib
from collections.abc import Sequence
from contextlib import suppress
from hashlib import blake2b
from importlib import import_module
from importlib.machinery import EXTENSION_SUFFIXES, ModuleSpec
from importlib.util import spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Final

import qaexchange
from qaexchange.user_folders import builds_folder

SWITCH: Final = "QAEXCHANGE_COMPILED"  # "no": do not use or create a build; a directory path: use that build
FORMAT: Final = b"3"  # version of the module list and compiler options
PACKAGE: Final = "node.exchange"
# Small shared modules (types, idempotency) are included, because calls from compiled into interpreted code are no
# faster than before.
MODULES: Final = (
    "codec", "contracts.instruments", "execution.auction", "execution.book", "execution.direct_orders",
    "execution.limit_priority", "execution.matching", "execution.orders", "execution.plain_reader", "execution.risk",
    "execution.trading", "funds.clearing", "funds.ledger", "funds.margin", "funds.open_lots", "funds.positions",
    "identity.users", "limits.idempotency", "limits.idempotency_eviction", "limits.packed_results", "limits.quotas",
    "limits.sequenced_keys", "limits.work_budget", "machine", "markets.market_account", "markets.snapshot_orders",
    "markets.sources", "queries", "state", "types",
)  # fmt: skip
# Loops over every order or event outside the exchange. The compiler sees the types of `node.exchange` and of these
# modules, and treats all other imports as untyped. It checks annotated types at run time, and it drops the annotations
# that msgspec needs, so these modules define no Structs.
OTHER_MODULES: Final = (
    "api.base.frame_encoding", "api.fix.framing", "api.fix.plain_orders", "api.fix.reports",
    "api.operations.commands.order_results", "api.operations.responses.fields", "api.socket_backend.fix.executions",
    "api.socket_backend.plain_commands", "api.socket_backend.plain_encoding", "api.socket_backend.publishing.private",
    "api.socket_backend.publishing.private_update", "api.socket_backend.publishing.saved_accounts",
    "api.socket_backend.publishing.saved_orders", "api.socket_backend.records", "api.socket_backend.submissions",
    "api.transport.sockets.outbox", "api.ws.dispatch", "api.ws.json_events", "api.ws.packed_events", "api.ws.packing",
    "api.ws.pipeline", "api.ws.private_events", "api.ws.throttle", "consensus.flow_control.group_commit",
    "consensus.monitoring.latency", "node.history.row_writer", "node.views.quotes", "node.views.summary",
    "node.views.tape", "node.views.trade_index", "node.views.trade_list", "qaexchange.frame_reader",
)  # fmt: skip
ALL_MODULES: Final = (*(f"{PACKAGE}.{name}" for name in MODULES), *OTHER_MODULES)
SOURCES: Final = Path(__file__).parents[2] / "exchange"
ROOT: Final = SOURCES.parents[1]
BUNDLED: Final = Path(__file__).with_name("bundled")  # the build of a wheel or of `service install`, if any
SUFFIX: Final = EXTENSION_SUFFIXES[0]
MANIFEST: Final = "manifest"  # file in a build: the hash of its sources, then the checksum of each library
MISSING: Final = "missing.txt"  # file in `BUNDLED`, in place of a build: why the wheel has none
LIBRT: Final = "librt"  # file in a build: the `librt_versions` that it was tested with

_OFF: Final = f"compiled code is turned off by {SWITCH}"
_why = "the exchange was imported before its compiled build could be loaded"


def why_not() -> str:
    """Return why this process runs the exchange as interpreted Python, or an empty string if it runs compiled code."""
    return _why


def note(why: str) -> None:
    """Record why this process runs the exchange as interpreted Python instead of compiled code."""
    global _why
    _why = why


def switched_off() -> bool:
    return os.environ.get(SWITCH, "").lower() in ("no", "0", "false")


def cache() -> Path:
    """Return the cache directory for native builds: the one that systemd provides, or else the user's. Raises
    OSError.
    """
    return builds_folder() / "compiled"


def build_of(sources: Path = SOURCES) -> Path:
    """Return the directory for the native build of the given source code. It may not exist yet. Raises OSError."""
    return cache() / _source_hash(sources)


def source_of(module: str) -> str:
    """Return the path of a module's source file, relative to the folder that holds its top-level package."""
    return module.replace(".", "/") + ".py"


def locate(source: str) -> Path:
    """Return the full path for a result of `source_of`. In a checkout, `qaexchange` is not directly under `ROOT`."""
    return (Path(qaexchange.__file__).parents[1] if source.startswith("qaexchange/") else ROOT) / source


def _source_hash(sources: Path) -> str:
    text = blake2b(b"\0".join((FORMAT, sys.version.encode(), SUFFIX.encode())), digest_size=16)
    files = {file.relative_to(sources).as_posix(): file for file in sorted(sources.rglob("*.py"))}
    for name, file in (files | {name: locate(source_of(name)) for name in OTHER_MODULES}).items():
        text.update(blake2b(name.encode() + b"\0" + file.read_bytes()).digest())
    return text.hexdigest()


def manifest_of(build: Path) -> bytes:
    """Return the expected manifest of a compiled build: the source hash and each library's checksum. Raises OSError."""
    checksums = [f"{zlib.crc32(file.read_bytes()):08x} {file.name}" for file in sorted(build.rglob(f"*{SUFFIX}"))]
    return os.fsencode("\n".join([_source_hash(SOURCES), *checksums]))


def librt_versions() -> tuple[int, int]:
    """Return the ABI and API versions of the installed librt, whose C functions the compiled code calls."""
    import ctypes

    find = ctypes.PYFUNCTYPE(ctypes.POINTER(ctypes.CFUNCTYPE(ctypes.c_int)), ctypes.c_char_p, ctypes.c_int)
    import_module("librt.strings")
    functions = find(("PyCapsule_Import", ctypes.pythonapi))(b"librt.strings._C_API", 0)
    return functions[0](), functions[1]()


def verify(build: Path) -> None:
    """Raise OSError if a native build of the exchange is damaged, outdated or cannot be loaded.

    Call this before importing: once one compiled module is in use, there is no fallback to the interpreted ones, and
    loading a truncated library can crash the process.
    """
    import ctypes

    if not (build / MANIFEST).exists() or (build / MANIFEST).read_bytes() != manifest_of(build):
        raise OSError(f"the build in {build} is damaged or was made from other sources")
    abi, api = librt_versions()
    if (build / LIBRT).read_text("latin-1") not in [f"{abi} {older}" for older in range(api + 1)]:
        raise OSError(f"the build in {build} was made for another version of librt")
    for file in build.rglob(f"*{SUFFIX}"):
        ctypes.CDLL(str(file.absolute()))  # fails on a `noexec` mount, or with an older C library


def is_current(build: Path) -> bool:
    """Return True if a native build exists, was made from the installed source code, and can be imported."""
    try:
        if not (build / MANIFEST).exists():
            return False
        verify(build)
    except OSError:
        return False
    return True


def use() -> bool:
    """Make `node.exchange` import from its native build, if a valid one exists. Return True on success."""
    global _why
    if any(name in sys.modules for name in ALL_MODULES):
        return not _why
    try:
        if os.sep in os.environ.get(SWITCH, ""):
            build = Path(os.environ[SWITCH])
        elif switched_off():
            _why = _OFF
            return False
        elif is_current(BUNDLED):
            return _use(_Finder(BUNDLED))
        else:
            _why = "it is not compiled yet"
            with suppress(OSError):
                _why = f"the install could not compile it ({(BUNDLED / MISSING).read_text('utf-8')})"
            if not cache().is_dir():
                return False
            build = build_of()
            if not is_trusted(build):
                return False
            with suppress(OSError):  # the cache may be read-only, or belong to root
                os.utime(build)  # `node.host.native.build` deletes the least recently used builds
        finder = _Finder(build)
        verify(build)
    except OSError as error:
        _why = str(error)
        return False
    return _use(finder)


def _use(finder: _Finder) -> bool:
    global _why
    sys.meta_path.insert(0, finder)
    _why = ""
    return True


def is_trusted(build: Path) -> bool:
    """Return True if a native build exists and only this user or root can have written it."""
    if not build.is_dir():
        return False
    user = 0 if sys.platform == "win32" else os.geteuid()  # there, the modes below rule out any build
    found = [path.stat() for path in (build, build.parent)]
    return all(one.st_uid in (0, user) and not one.st_mode & 0o022 for one in found)


class _Finder:
    """An import finder for the modules of one native build.

    All compiled modules must come from the same build, because they share memory layouts.
    """

    def __init__(self, build: Path) -> None:
        files = [file.relative_to(build) for file in build.rglob(f"*{SUFFIX}")]
        self._files = {".".join(file.parts).removesuffix(SUFFIX): str(build / file) for file in files}
        if not self._files.keys() >= set(ALL_MODULES):
            raise FileNotFoundError(f"{build} is not a build of the exchange")

    def find_spec(
        self, name: str, _path: Sequence[str] | None = None, _target: ModuleType | None = None
    ) -> ModuleSpec | None:
        file = self._files.get(name)
        return spec_from_file_location(name, file) if file is not None else None
