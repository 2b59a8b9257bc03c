"""A client on a slow link gets its whole response, and one that stops reading is dropped."""

import pytest
import trio

from api.access.limits.defaults import SEND_TIMEOUT_S, SEND_TOTAL_S
from api.server.http_servers.sending import send_in_pieces

RESPONSE = bytes(range(256)) * 16_384  # 4 MiB: a piece of history for another node


class Link:
    def __init__(self, megabits_per_s):
        self._bytes_per_s = megabits_per_s * 125_000
        self.received = b""

    async def send_all(self, data):
        await trio.sleep(len(data) / self._bytes_per_s)
        self.received += data


@pytest.mark.parametrize("megabits_per_s", [0.6, 5, 1_000])
async def test_a_slow_link_carries_a_large_response(autojump_clock, megabits_per_s):
    link = Link(megabits_per_s)
    await send_in_pieces(link, RESPONSE)
    assert link.received == RESPONSE


@pytest.mark.parametrize(("megabits_per_s", "limit_s"), [(0.001, SEND_TIMEOUT_S), (0.5, SEND_TOTAL_S)])
async def test_a_client_that_reads_too_slowly_is_dropped(autojump_clock, megabits_per_s, limit_s):
    with pytest.raises(trio.TooSlowError):
        await send_in_pieces(Link(megabits_per_s), RESPONSE)
    assert trio.current_time() == limit_s


async def test_a_shutdown_lets_a_quick_client_finish_and_does_not_wait_for_a_slow_one(autojump_clock):
    quick = Link(100)
    with trio.move_on_after(0):
        await send_in_pieces(quick, RESPONSE)
        began = trio.current_time()
        with pytest.raises(trio.TooSlowError):
            await send_in_pieces(Link(1), RESPONSE)
    assert quick.received == RESPONSE
    assert trio.current_time() == pytest.approx(began + SEND_TIMEOUT_S)
