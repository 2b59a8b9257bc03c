"""The C library and the loader's hook, against stand-ins for the vendor's library and for other servers."""

from __future__ import annotations

import os
import random
import struct
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
import trio

from api.ctp.front import frames
from api.ctp.interface.abi import abi_of
from api.ctp.library import build, launch
from tests.api.ctp.desk import Client

pytestmark = [pytest.mark.integration, pytest.mark.usefixtures("compiler")]

FACTORY = "_ZN19CThostFtdcTraderApi19CreateFtdcTraderApiEPKc"
VERSION = "_ZN19CThostFtdcTraderApi13GetApiVersionEv"


def compile_c(source: str, target: Path, *options: str | Path) -> Path:
    subprocess.run(["cc", "-o", target, "-xc", "-", "-xnone", *options], input=source, text=True, check=True)
    return target


def vendor(path: Path, version: str) -> Path:
    """Build a library that looks like the vendor's, and says so if any of its code runs."""
    source = f"""#include <stdio.h>
        __attribute__((constructor)) static void loaded(void) {{ puts("vendor"); fflush(stdout); }}
        void {FACTORY}(void) {{}}
        const char *{VERSION}(void) {{ return "{version}"; }}"""
    return compile_c(source, path, "-shared", "-fPIC")


def under_run(*command: str | Path) -> tuple[int, str]:
    done = subprocess.run(command, env=launch.environment(["tcp://127.0.0.1:1"]), capture_output=True, text=True)
    return done.returncode, done.stdout + done.stderr


def test_the_vendors_library_is_never_loaded(tmp_path: Path) -> None:
    library = vendor(tmp_path / "librenamed.so", "v6.6.9_20220914")
    linked = f"#include <stdio.h>\nconst char *{VERSION}(void);\nint main() {{ puts({VERSION}()); }}"
    program = compile_c(linked, tmp_path / "linked", f"-L{tmp_path}", "-lrenamed", "-Wl,-rpath,$ORIGIN")
    opens = f"""#include <dlfcn.h>\n#include <stdio.h>
        int main(int n, char **v) {{ puts(((char *(*)())dlsym(dlopen(v[1], RTLD_NOW), "{VERSION}"))()); }}"""
    opener = compile_c(opens, tmp_path / "opener", "-ldl")
    assert subprocess.check_output(program, text=True) == "vendor\nv6.6.9_20220914\n"
    assert under_run(program) == under_run(opener, library) == (0, "v6.6.9_qaexchange\n")
    assert under_run("sh", "-c", program) == (0, "v6.6.9_qaexchange\n")
    assert under_run(opener, "$ORIGIN/librenamed.so") == (
        78,
        f"qaexchange: {library} contains CTP and cannot be redirected\n",
    )

    for text, name in (("v6.7.12_20251001", "6.7.12"), ("v3.7.0_options", "3.7.0"), ("V1.6.4 mini", "none")):
        vendor(library, text)
        status, output = under_run(program)
        fault = "states no CTP version. If it is another" if name == "none" else f"has CTP version {name}, which is"
        assert status == 78 and output.startswith(f"qaexchange: {library} {fault}")
        assert build.version_in(library.read_bytes()) == (None if name == "none" else name)


def test_programs_get_the_chinese_locale() -> None:
    code = "import locale; locale.setlocale(locale.LC_ALL, 'zh_CN.GB18030'); print(locale.nl_langinfo(locale.CODESET))"
    assert under_run(sys.executable, "-Sc", code) == (0, "GB18030\n")


@pytest.mark.parametrize("answer", [b"", b"\x02\x00\x00\x08" * 9, frames.frame_of(frames.call(0))])
async def test_another_server_gets_no_password(tmp_path: Path, answer: bytes) -> None:
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    client = Client("6.7.11", "Trader", tmp_path)
    client.program.start(f"tcp://127.0.0.1:{listener.socket.getsockname()[1]}")
    async with listener, await listener.accept() as stream:
        received = await stream.receive_some()
        await stream.send_all(answer)
        for _ in range(10):
            assert client.call("ReqUserLogin", {"UserID": "ada", "Password": "secret"}) == -1
            await trio.sleep(0.002)
        client.call("Release")
        with suppress(trio.BrokenResourceError):
            async for data in stream:
                received += data
    assert received[20:] == b"qaexchange-ctp 1\nTrader\nv6.7.11_qaexchange\n\n"
    assert client.received == []


@pytest.mark.parametrize(("silence_s", "leaves"), [(1, True), (0, False)], ids=["a new front", "a front of 0.13.0"])
async def test_the_front_says_how_long_it_may_be_silent(tmp_path, monkeypatch, silence_s, leaves) -> None:
    monkeypatch.setattr(frames, "SILENCE_S", silence_s)
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    client = Client("6.7.11", "Trader", tmp_path)
    client.program.start(f"tcp://127.0.0.1:{listener.socket.getsockname()[1]}")
    async with listener, await listener.accept() as stream:
        await stream.send_all(frames.frame_of(frames.hello(abi_of("6.7.11", "Trader"), 1, strict=False)))
        with trio.move_on_after(6) as waiting:  # twice the heartbeat interval of 0.13.0
            async for _ in stream:
                pass
        client.call("Release")
    assert waiting.cancelled_caught != leaves


def random_calls(rng: random.Random) -> bytes:
    choices = (
        lambda: frames.call(rng.randrange(256), *(rng.randbytes(rng.choice((0, 1, 4096))) for _ in range(4))),
        lambda: frames.call(frames.ANSWERED, rng.randrange(2_000)),
        lambda: frames.call(frames.CURSOR, rng.randbytes(rng.choice((0, 60, 4096))).replace(b"\0", b"1")),
        lambda: frames.call(frames.LOGGED_IN, b"20270115" * rng.choice((1, 512))),
    )
    return b"".join(rng.choice(choices)() for _ in range(rng.randint(0, 30)))


async def test_the_library_is_clean_under_the_sanitizers(tmp_path: Path) -> None:
    """A seeded server sends valid frames, then a damaged one, and hangs up; eight times."""
    options = ("-g", "-O1", "-fsanitize=address,undefined", "-fno-sanitize-recover=all", "-pthread")
    try:
        sources = (build.SOURCES / "library.c", Path(__file__).with_name("exercise.c"))
        program = compile_c("", tmp_path / "exercise", *options, *sources)
    except subprocess.CalledProcessError:
        if os.environ.get("QAEXCHANGE_CTP_CLIENTS") == "required":
            raise
        pytest.skip("the C compiler has no AddressSanitizer")
    program.write_bytes(build.stamp(program.read_bytes(), "6.7.11"))
    slots = struct.pack("<256H", *[0] * 11, 0x2000, 0, 4096, 0x8000 | 500, 0x4000 | 40, *[0] * 240)
    rng = random.Random(1)
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")

    async def discard(stream: trio.SocketStream) -> None:
        with suppress(trio.BrokenResourceError):
            async for _ in stream:
                pass

    async def serve(ending: bytes) -> None:
        async with await listener.accept() as stream, trio.open_nursery() as nursery:
            nursery.start_soon(discard, stream)
            await stream.send_all(frames.frame_of(frames.call(frames.HELLO, slots, 7, rng.choice((0, 487, 488, -1)))))
            for _ in range(20):
                await stream.send_all(frames.frame_of(random_calls(rng)))
                await trio.sleep(0.002)
            await stream.send_all(ending)
            await stream.send_eof()

    heads = [(0, 4097), (0, -1), (0, 8), (256, 0), (-1, 0), (frames.HELLO, 0)]
    endings = [frames.frame_of(struct.pack("<9i", *head, *[0] * 7)) for head in heads]
    command = (program, f"tcp://127.0.0.1:{listener.socket.getsockname()[1]}")
    pipes = dict.fromkeys(("stdin", "stdout"), subprocess.PIPE)
    environ = os.environ | {"LD_PRELOAD": ""}  # the sanitizer must be the first library
    process = await trio.lowlevel.open_process(command, cwd=tmp_path, env=environ, **pipes)
    async with listener, trio.open_nursery() as nursery:

        async def serve_all() -> None:
            for ending in (*endings, frames.frame_of(bytes(35)), b"\xff\xff\xff\xff"):
                await serve(ending)
            await process.stdin.aclose()

        nursery.start_soon(serve_all)
        status = await process.wait()
        nursery.cancel_scope.cancel()
    assert status == 0
    sent, called, day = (await process.stdout.receive_some()).split()
    assert int(sent) > 0 and int(called) > 300 and day == b"20270115"


async def test_a_program_says_once_that_its_ctp_run_has_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture
) -> None:
    with trio.socket.socket() as closed:
        await closed.bind(("127.0.0.1", 0))
        monkeypatch.setenv("QAEXCHANGE_CTP_FRONT", f"tcp://127.0.0.1:{closed.getsockname()[1]}")
        monkeypatch.setenv("QAEXCHANGE_CTP_SECRET", "of the front that has ended")
        said, clients = [], [Client("6.7.11", side, tmp_path) for side in ("Trader", "Md")]
        for client in clients:
            client.program.start()
        await clients[0].until(lambda: said.append(capfd.readouterr().err) or "--front" in "".join(said))
        for client in clients:
            client.call("Release")
    assert ("".join(said) + capfd.readouterr().err).count("`ctp run` has ended") == 1
