"""Runs a strategy file, and lets it read the market once for each line of input. Before each, it prints its stops."""

import json
import os
import sys
from types import SimpleNamespace

from qaexchange import SyncClient, strategy
from qaexchange.strategy.trader import Trader


def closing_stops(trader):
    return sorted(
        (name, trigger.sign, trigger.stop.volume, trigger.price)
        for name, watch in trader.watches.items()
        for trigger in watch.triggers.values()
        if getattr(trigger.stop.offset, "name", trigger.stop.offset) != "OPEN"
    )


def main(file, options):
    answers = sys.stdout
    sys.stdout = sys.stderr
    traders = []
    start = Trader.start

    def note_and_start(trader, *arguments):
        traders.append(trader)
        start(trader, *arguments)

    class Stepped(SyncClient):
        def step_playback(self, *_, **__):
            print(json.dumps(closing_stops(traders[0])), file=answers, flush=True)
            return SimpleNamespace(state="paused" if sys.stdin.readline() else "ended")

    Trader.start = note_and_start
    with Stepped(os.environ["QAEXCHANGE_URLS"].split(), timeout_s=60) as client:
        client.use_token(os.environ["QAEXCHANGE_TOKEN"])
        strategy.run(file, client, step=1, **json.loads(options))


if __name__ == "__main__":
    main(*sys.argv[1:])
