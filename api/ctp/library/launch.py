"""The environment in which a Linux program loads our library instead of the vendor's."""

from __future__ import annotations

import locale
import os
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from api.ctp.errors import SetupError
from api.ctp.interface import table
from api.ctp.library import build
from storage.system import rename

CHINESE: Final = "zh_CN.GB18030"  # vn.py and other wrappers abort without this locale
LOCALEDEF_TIMEOUT_S: Final = 120
# They need only its encoding, which the C library converts by name. A full definition would take 10 s to compile.
_CHARMAP: Final = "<code_set_name> GB18030\n<mb_cur_max> 4\n<mb_cur_min> 1\n<escape_char> /\nCHARMAP\n{}END CHARMAP\n"
_DEFINITION: Final = "LC_COLLATE\norder_start forward\nUNDEFINED\norder_end\nEND LC_COLLATE\n"


def environment(fronts: Sequence[str], secret: str = "", base: Mapping[str, str] = os.environ) -> dict[str, str]:
    """Return `base` with the variables that make a program connect to `fronts`. Raises SetupError."""
    hook = str(build.hook())
    if ":" in hook:  # the loader would split it, ignore both parts, and load the vendor's library
        raise SetupError(f"{hook}: the path must not contain a colon; set XDG_CACHE_HOME")
    if os.statvfs(hook).f_flag & os.ST_NOEXEC:
        raise SetupError(f"{hook} is on a file system that cannot run programs; set XDG_CACHE_HOME")
    return {
        **base,
        **locales(base),
        "LD_AUDIT": ":".join(filter(None, (hook, base.get("LD_AUDIT")))),
        "QAEXCHANGE_CTP_LIBRARIES": str(libraries()),
        "QAEXCHANGE_CTP_FRONT": ",".join(fronts),
        "QAEXCHANGE_CTP_SECRET": secret,
    }


def libraries() -> Path:
    """Return a directory with a library for each known version, named like 6.7.11.so. Raises SetupError."""
    blank = build.library()
    directory, data = blank.with_suffix(""), blank.read_bytes()
    wanted = {f"{version}.so": build.stamp(data, version) for version in table.versions()}
    try:
        directory.mkdir(exist_ok=True)
        for name, stamped in wanted.items():
            path = directory / name
            if not path.exists() or path.read_bytes() != stamped:
                new = path.with_suffix(f".{os.getpid()}")
                new.write_bytes(stamped)
                rename(new, path)  # a running program keeps the old file
    except OSError as error:
        raise SetupError(f"{directory} cannot be written: {error.strerror}") from None
    return directory


def locales(base: Mapping[str, str]) -> dict[str, str]:
    """Return the variable that supplies the Chinese locale, if the system lacks it and can build it."""
    localedef = shutil.which("localedef")
    if localedef is None or _is_installed(CHINESE):
        return {}
    directory = build.cache_dir() / "locales"
    directory.mkdir(exist_ok=True)
    # LOCPATH hides the system's locale archive, so the user's own locales need copies too.
    own = {value for name, value in base.items() if name == "LANG" or name.startswith("LC_")}
    for name in (CHINESE, *sorted(one for one in own if "_" in one and "/" not in one and _is_installed(one))):
        if not (directory / name).exists():
            _build_locale(localedef, directory / name)
    return {"LOCPATH": ":".join(filter(None, (str(directory), base.get("LOCPATH"), "/usr/lib/locale")))}


def _build_locale(localedef: str, target: Path) -> None:
    with tempfile.TemporaryDirectory(dir=target.parent) as folder:
        scratch = Path(folder)
        definition, _, charmap = target.name.partition(".")
        if target.name == CHINESE:
            definition, charmap = str(scratch / "definition"), str(scratch / "charmap")
            Path(definition).write_text(_DEFINITION)
            Path(charmap).write_text(_CHARMAP.format("".join(f"<U{n:04X}> /x{n:02x}\n" for n in range(128))))
        charmap = "UTF-8" if charmap.lower() in ("", "utf8") else charmap
        command = [localedef, "--force", "-i", definition, "-f", charmap, str(scratch / "result")]
        try:
            subprocess.run(command, capture_output=True, timeout=LOCALEDEF_TIMEOUT_S, check=False)  # noqa: S603
            if (scratch / "result" / "LC_CTYPE").exists():
                rename(scratch / "result", target)
        except (OSError, subprocess.TimeoutExpired):
            pass  # another process has built it, or the program must do without


def _is_installed(name: str) -> bool:
    before = locale.setlocale(locale.LC_CTYPE)
    try:
        locale.setlocale(locale.LC_CTYPE, name)
    except locale.Error:
        return False
    locale.setlocale(locale.LC_CTYPE, before)
    return True
