"""Formats the progress of a playback of recorded market data as one status line."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from typing import Final

import trio
from rich.text import Text

from node.host.config.loader import ClusterConfig
from node.host.runtime.plain_text import plain
from node.host.security import client_tls
from qaexchange import ClientError, TrioClient
from qaexchange.bodies.admin.playback import Playback

SHANGHAI: Final = timezone(timedelta(hours=8))
NAMED_MAX: Final = 3
POLL_S: Final = 0.5
BEHIND: Final = 0.9  # the reached speed is shown if it is below this share of the requested one


def line_of(playback: Playback) -> str:
    if playback.time_ns is None:
        return "No recording is being played; start one with `qaexchange market play FILE`."
    names = playback.instruments
    listed = ", ".join(names) if len(names) <= NAMED_MAX else f"{len(names)} contracts"
    at = datetime.fromtimestamp(playback.time_ns // 10**9, SHANGHAI)
    text = f"{playback.name} ({listed}): {playback.state} at {at:%Y-%m-%d %H:%M:%S}"
    if playback.state != "ended":
        text += f", speed {playback.speed.normalize():f}x" if playback.speed else ", full speed"
    reached = playback.reached_speed
    if reached is not None and not 0 < float(playback.speed) * BEHIND <= reached:
        text += f" (reaches {reached:.0f}x)"
    return plain(f"{text}; {playback.problem}" if playback.problem else text)


def describe(playback: Playback) -> Text:
    return Text(line_of(playback))


class PlaybackWatcher:
    """Polls the progress of the market data playback, and keeps a one-line summary for the status display."""

    def __init__(self, config: ClusterConfig) -> None:
        self._config = config
        self._lines: list[str] = []

    def lines(self) -> list[str]:
        return self._lines

    async def run(self) -> None:
        urls = [node.api_url for node in self._config.nodes]
        async with TrioClient(urls, ssl_context=client_tls.trust(self._config)) as client:
            while True:
                try:
                    self._lines = [line_of(await client.playback())]
                except ClientError:
                    self._lines = []
                await trio.sleep(POLL_S)
