"""`ctp swap` and `ctp restore` change only what they should, and lose nothing."""

from __future__ import annotations

import errno
import os
import shlex
import shutil
import sys
from collections.abc import Callable
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import trio
from typer.testing import CliRunner

from api.ctp.errors import SetupError
from api.ctp.library import build, swap
from node.cli.trading.ctp import app
from node.host.errors import OperatorError
from tests.api.ctp.desk import Client, Desk
from tests.api.ctp.stand_ins import FACTORIES, blank_dll, elf, pe, wrapper
from tests.api.exchange import PASSWORD

pytestmark = pytest.mark.usefixtures("compiler")

TRADER, MD = "libthosttraderapi_se-ad4da959.so", "libthostmduserapi_se-9c6d321f.so"


@pytest.fixture
def folder(tmp_path: Path, compiler: None) -> Path:
    path = tmp_path / "我的 程序" / "ctp.libs"
    path.mkdir(parents=True)
    for name, data in ((TRADER, elf("Trader")), (MD, elf("Md")), ("_thosttraderapi.so", wrapper()), ("empty.so", b"")):
        (path / name).write_bytes(data)
    (path / TRADER).chmod(0o555)
    return path


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def run(action: Callable[..., None], *places: Path, **options: Any) -> str:
    lines: list[str] = []
    action(places, lines.append, **options)
    return "\n".join(lines)


def test_the_commands_swap_twice_and_restore_twice(folder: Path) -> None:
    before, status = contents(folder), (folder / TRADER).stat()
    ours = build.stamped("6.7.11")
    for word in ("Swapped", "Already swapped"):
        result = CliRunner().invoke(app, ["swap", str(folder.parent)])
        assert f"{word} {folder / TRADER} (CTP 6.7.11)" in result.output
        kept = {f"{name}.original": before[name] for name in (TRADER, MD)}
        assert contents(folder) == before | kept | {TRADER: ours, MD: ours}
        assert (folder / TRADER).stat().st_mode == status.st_mode
    for word in ("Restored", "Not swapped:"):
        assert f"{word} {folder / MD}" in CliRunner().invoke(app, ["restore", str(folder.parent)]).output
        assert contents(folder) == before
    after = (folder / TRADER).stat()
    assert (after.st_mode, after.st_mtime_ns) == (status.st_mode, status.st_mtime_ns)


@pytest.mark.parametrize("command", ["swap", "restore"])
def test_a_place_without_libraries_is_an_error(tmp_path: Path, command: str) -> None:
    for place, text in ((tmp_path, "there is no CTP library in"), (tmp_path / "typo", "typo cannot be read")):
        error = CliRunner().invoke(app, [command, str(place)]).exception
        assert isinstance(error, OperatorError)
        assert text in str(error)


@pytest.mark.parametrize(
    ("make", "reason"),
    [
        (lambda: elf("Trader", "v6.7.1_20230613"), "version '6.7.1' is unknown"),
        (lambda: pe("Trader", "v6.8.0_20270101"), "version '6.8.0' is unknown"),
        (lambda: elf("Md", "V1.5.8"), "CTP Mini"),
        (lambda: pe("Md", "V1.6.3"), "CTP Mini"),
        (lambda: pe("Trader", "v3.7.0_20230901"), "stock option API 3.7.0"),
        (lambda: pe("Trader", bits=32), "32-bit"),
        (lambda: elf("Md").replace(b"ELF\2", b"ELF\1"), "32-bit"),
        (lambda: elf("Md")[:18] + b"\xb7" + elf("Md")[19:], "not for x86-64"),
        (lambda: pe("Trader", ""), "states no CTP version"),
        (lambda: elf("Md")[:-2_000], "damaged"),
        (lambda: wrapper(f"void {FACTORIES['Trader']}(void) {{}}"), "built into this Python module"),
    ],
)
def test_one_unsupported_file_stops_the_whole_swap(folder: Path, make: Callable[[], bytes], reason: str) -> None:
    windows = make().startswith(b"MZ")
    odd = folder / ("odd.dll" if windows else "odd.so")
    odd.write_bytes(make())
    (folder / "thosttraderapi_se.dll").write_bytes(pe("Trader"))
    before = contents(folder)
    with pytest.raises(SetupError, match=f"{odd.name}: .*{reason}.*\nNothing was changed"):
        run(swap.swap, folder, windows=windows)
    assert contents(folder) == before


def test_named_files_are_swapped_beside_an_unsupported_one(folder: Path) -> None:
    (folder / "mini.so").write_bytes(elf("Trader", "V1.5.8"))
    before = contents(folder)
    assert run(swap.swap, folder / MD, folder / TRADER, folder / MD).count("Swapped") == 2
    run(swap.restore, folder)
    assert contents(folder) == before


def test_only_one_systems_libraries_are_swapped(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (folder / "TRADER.DLL").write_bytes(pe("Trader", "v6.3.19_P1_20200106"))
    (folder / "wrapper.pyd").write_bytes(pe("Trader", exported=False))
    before = contents(folder)
    assert "for Windows were not swapped" in run(swap.swap, folder)
    assert contents(folder)["TRADER.DLL"] == before["TRADER.DLL"]
    (blank := folder.parent / "blank").write_bytes(blank_dll())
    monkeypatch.setattr(build, "library", lambda windows: blank if windows else None)
    assert CliRunner().invoke(app, ["swap", "--system", "windows", str(folder)]).output.count("Swapped") == 1
    assert b"v6.3.19_qaexchange" in contents(folder)["TRADER.DLL"]
    run(swap.restore, folder)
    assert contents(folder) == before


class Interrupted(BaseException):
    pass


def is_interrupted(action: Callable[..., None], folder: Path, step: int) -> bool:
    """Stop an action at the first line after its n-th change to the folder. Return false if it makes fewer."""

    def state() -> list[tuple[Any, ...]]:
        return sorted((one.name, one.inode(), one.stat().st_size, one.stat().st_mode) for one in os.scandir(folder))

    states = [state()]

    def trace(frame: Any, event: str, _: Any) -> Any:
        if frame.f_code.co_filename != swap.__file__:
            return None
        if (now := state()) != states[-1]:
            states.append(now)
        if len(states) > step:
            raise Interrupted
        return trace

    earlier = sys.gettrace()
    sys.settrace(trace)
    try:
        run(action, folder)
    except Interrupted:
        return True
    finally:
        sys.settrace(earlier)
    return False


@pytest.mark.parametrize("upgraded", [False, True])
@pytest.mark.parametrize("first", [swap.swap, swap.restore])
def test_an_interruption_at_any_step_loses_nothing(
    folder: Path, first: Callable[..., None], upgraded: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "fsync", lambda _: None)  # only slow here
    restored = contents(folder)
    if upgraded or first is swap.restore:
        run(swap.swap, folder)
    if upgraded:
        (folder / MD).write_bytes(newer := elf("Md", "v6.7.13_20260101"))
        restored |= {MD: newer, f"{MD}.original-1": restored[MD]}
    ours = {TRADER: build.stamped("6.7.11"), MD: build.stamped("6.7.13" if upgraded else "6.7.11")}
    swapped = restored | ours | {f"{name}.original": restored[name] for name in ours}
    for step in count(1):
        for second, wanted in ((swap.swap, swapped), (swap.restore, restored)):
            copy = shutil.copytree(folder, folder.with_name(f"{step}-{second.__name__}"))
            if not is_interrupted(first, copy, step):
                assert step > 2
                return
            now = contents(copy)
            assert set(restored.values()) <= set(now.values())
            assert all(now[name] in (restored[name], ours[name]) for name in ours)
            assert upgraded or now[TRADER] == ours[TRADER] or now[MD] != ours[MD]  # no broker's orders on our prices
            run(second, copy)
            assert contents(copy) == wanted


def test_a_newer_library_of_ours_replaces_an_older_one(folder: Path) -> None:
    run(swap.swap, folder)
    swapped = contents(folder)
    (folder / MD).write_bytes(swapped[MD] + b"older")
    run(swap.swap, folder)
    assert contents(folder) == swapped


def test_restore_names_a_missing_original_and_finishes_a_swap_by_hand(folder: Path) -> None:
    before = contents(folder)
    run(swap.swap, folder)
    (folder / f"{MD}.original").unlink()
    (folder / TRADER).unlink()
    with pytest.raises(SetupError, match=f"{MD}.original is missing"):
        run(swap.restore, folder)
    assert contents(folder) == before | {MD: build.stamped("6.7.11")}


def test_links_never_change_a_file_elsewhere(folder: Path, tmp_path: Path) -> None:
    (cache := tmp_path / "cache").mkdir()
    (cache / TRADER).hardlink_to(folder / TRADER)
    (folder / MD).rename(cache / MD)
    (folder / MD).symlink_to(f"../../cache/{MD}")
    (folder / "alias.so.6").symlink_to(TRADER)
    (folder / "alias.so").symlink_to(MD)
    (folder.parent / "elsewhere").symlink_to(cache)
    cached, before = contents(cache), contents(folder)
    links = {path: path.readlink() for path in folder.iterdir() if path.is_symlink()}
    for _ in range(2):
        run(swap.swap, folder.parent)
        assert {contents(folder)[name] for name in (TRADER, MD, "alias.so", "alias.so.6")} == {build.stamped("6.7.11")}
        assert contents(cache) == cached
    run(swap.restore, folder.parent)
    assert (contents(cache), contents(folder)) == (cached, before)
    assert links == {path: path.readlink() for path in folder.iterdir() if path.is_symlink()}


def test_a_read_only_folder_stops_the_whole_swap(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (locked := folder.with_name("locked")).mkdir()
    (locked / MD).write_bytes(elf("Md"))
    before = contents(folder)
    monkeypatch.setattr(os, "access", lambda path, _: path != locked)  # root may write anywhere
    with pytest.raises(SetupError, match="locked is read-only\nNothing was changed"):
        run(swap.swap, folder.parent)
    assert contents(folder) == before


def test_a_library_in_use_is_named_and_swapped_later(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    before, replace = contents(folder), Path.replace

    def refuse(path: Path, target: Path) -> Path:
        if target.name == MD:
            raise PermissionError(errno.EACCES, "Access is denied")
        return replace(path, target)

    with monkeypatch.context() as patch:
        patch.setattr(Path, "replace", refuse)
        with pytest.raises(SetupError, match=f"{MD} cannot be replaced.* not finished.* Close the programs"):
            run(swap.swap, folder)
    assert f"Swapped {folder / MD}" in run(swap.swap, folder)
    run(swap.restore, folder)
    assert contents(folder) == before


def test_a_huge_folder_is_refused(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(swap, "ENTRIES_MAX", 3)
    with pytest.raises(SetupError, match="has more than 3 files"):
        run(swap.swap, folder)


@pytest.mark.integration
@pytest.mark.parametrize("side", ["Trader", "Md"])
async def test_a_broker_in_the_settings_gets_no_password(desk: Desk, folder: Path, side: str) -> None:
    """The program tries to log in all the time. The broker answers each connection in another way."""
    run(swap.swap, folder)
    client = Client("6.7.11", side, folder, folder / (TRADER if side == "Trader" else MD))
    desk.clients.append(client)
    answers = [b"", b"\0\0\0\0", b"\0\2\0\0\7\2\0\0", b"\x24\0\0\0" + bytes(36)]  # the last calls OnFrontConnected
    received: list[bytes] = []

    async def broker(stream: trio.SocketStream) -> None:
        data = await stream.receive_some()
        await stream.send_all(answers[len(received) % len(answers)])
        with trio.move_on_after(0.05), suppress(trio.BrokenResourceError):
            for name in ("ReqUserLogin", "ReqAuthenticate", "ReqUserPasswordUpdate")[: 3 if side == "Trader" else 1]:
                secrets = dict.fromkeys(("UserID", "Password", "AuthCode", "OldPassword"), PASSWORD)
                assert client.call(name, secrets) == -1
            async for more in stream:
                data += more
        received.append(bytes(data))

    async with trio.open_nursery() as nursery:
        listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
        nursery.start_soon(trio.serve_listeners, broker, listeners)
        client.program.start(f"tcp://127.0.0.1:{listeners[0].socket.getsockname()[1]}")
        await client.until(lambda: len(received) >= len(answers))
        assert not client.received
        assert {data[20:] for data in received} == {f"qaexchange-ctp 1\n{side}\nv6.7.11_qaexchange\n\n".encode()}
        client.call("RegisterFront", desk.address.encode())
        await client.log_in()
        nursery.cancel_scope.cancel()


def test_an_error_gives_the_command_that_works(folder: Path) -> None:
    def advice(command: str, place: Path) -> list[str]:
        error = CliRunner().invoke(app, [command, str(place)]).exception
        return shlex.split(str(error).splitlines()[-1])

    (package := folder.with_suffix("")).mkdir()
    assert advice("swap", package) == ["qaexchange", "ctp", "swap", str(folder)]
    assert advice("restore", package) == ["qaexchange", "ctp", "restore", str(folder)]
    (folder / "options.so").write_bytes(elf("Trader", "v3.7.0_20200101"))
    words = advice("swap", folder)
    assert words[3:] == [str(folder / MD), str(folder / TRADER)]
    assert CliRunner().invoke(app, words[2:]).output.count("Swapped") == 2
