"""Runs a Python for Windows under Wine. `.ci/wine` installs both, and prints the value of QAEXCHANGE_WINDOWS_PYTHON."""

import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

from tests.install.pythons import ENVIRON, ROOT, NotHere, run

# Wine 8 lacks CopyFile2, and its WMI takes a minute to fail. Python can do without both.
REPAIRS = "import _winapi, sys; vars(_winapi).pop('CopyFile2', None); sys.modules['_wmi'] = None"
# With random addresses, Linux sometimes puts the heap where Wine must map a page, and that process fails to start.
WINE = ("setarch", "--addr-no-randomize", "wine")


def windows_python():
    """Return the folder of the Python for Windows. Raises NotHere."""
    folder = Path(os.environ.get("QAEXCHANGE_WINDOWS_PYTHON", ""))
    if not (shutil.which("wine") and shutil.which("ld") and (folder / "python.exe").exists()):
        raise NotHere("needs wine, ld and QAEXCHANGE_WINDOWS_PYTHON; see .ci/wine")
    if subprocess.run((*WINE, "--version"), capture_output=True, check=False).returncode:
        raise NotHere("needs to turn off address randomisation, which some containers forbid")
    return folder.absolute()


class Windows:
    """A drive C: with a virtual environment in C:\\venv. Work there, because /proc shows through on drive Z:."""

    def __init__(self, folder):
        self.drive = folder / "drive_c"
        self.packages = self.drive / "venv/Lib/site-packages"
        self._python = windows_python()
        self.environ = ENVIRON | {
            "WINEPREFIX": str(folder),
            "WINEDEBUG": "-all",
            # Every stat() would ask the mount manager's process, which doubles the time that Python takes to start.
            "WINEDLLOVERRIDES": "mscoree,mshtml,mountmgr.sys,winedbg.exe=",
            "WINEPATH": r"C:\python;C:\python\Library\bin",
            "LC_ALL": "C.UTF-8",
        }
        self.environ.pop("XDG_CACHE_HOME", None)
        self.environ.pop("PYTEST_DEBUG_TEMPROOT", None)

    def create(self):
        self.drive.parent.mkdir(exist_ok=True)
        # Wine's services start now and stay. They would keep the pipe of a later command open.
        for command in (
            ("wineserver", "--persistent"),
            (*WINE, "wineboot", "--init"),
            (*WINE, "winecfg", "-v", "win10"),
        ):
            subprocess.run(command, env=self.environ, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, check=True)
        (self.drive / "python").symlink_to(self._python)
        self.run(r"C:\python\python.exe", "-c", f"{REPAIRS}; import venv; venv.create('C:/venv')")
        (self.packages / "wine.pth").write_text(REPAIRS)
        self._add_random_numbers()

    def install(self, *packages):
        (library,) = self._python.glob("python3??.dll")
        version = f"3.{library.stem.removeprefix('python3')}"
        target = ("--python-platform", "x86_64-pc-windows-msvc", "--python-version", version, "--target", self.packages)
        install = (sys.executable, "-m", "uv", "pip", "install", "--quiet", "--python", sys.executable)
        run(*install, *target, "--link-mode", "copy", "--constraint", ROOT / "constraints.txt", *packages)
        self._repair_trio()

    def python(self, *words, folder=""):
        return self.run(r"C:\venv\Scripts\python.exe", *words, folder=folder)

    def run(self, *words, folder=""):
        """Run a Windows program that must succeed, and return its output."""
        directory = self.drive / folder
        directory.mkdir(parents=True, exist_ok=True)
        # Python under Wine starts only with pipes.
        done = subprocess.run((*WINE, *words), cwd=directory, env=self.environ, input=b"", capture_output=True)
        text = (done.stdout + done.stderr).decode(errors="replace")
        assert done.returncode == 0, text[-20_000:]
        return text

    def shut_down(self):
        subprocess.run(("wineserver", "--kill"), env=self.environ, check=False)  # only this prefix's server

    def _add_random_numbers(self):
        """Wine 8 lacks bcryptprimitives.dll, which every package in Rust needs."""
        library = self.drive / "windows/system32/bcryptprimitives.dll"
        if not library.exists():
            exports = library.with_suffix(".def")
            exports.write_text("EXPORTS\nProcessPrng = advapi32.SystemFunction036\n")
            run("ld", "-m", "i386pep", "--shared", "-e", "0", "-o", library, exports)

    def _repair_trio(self):
        """Wine 8 lacks SIO_BSP_HANDLE_SELECT, with which trio looks for network filters. It has none."""
        path = self.packages / "trio/_core/_io_windows.py"
        path.write_text(path.read_text().replace("WSAIoctls.SIO_BSP_HANDLE_SELECT", "WSAIoctls.SIO_BASE_HANDLE"))


@contextmanager
def booted(folder):
    """Yield a new Windows, and end all of its processes afterwards. Raises NotHere."""
    windows = Windows(folder)
    try:
        windows.create()
        yield windows
    finally:
        windows.shut_down()
