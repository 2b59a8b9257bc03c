"""Trades every half second through the stock QuickFIX initiator. Usage: quickfix_trader.py INITIATOR DICTIONARY"""

import itertools
import json
import os
import subprocess
import sys
import threading
import time
from pathlib import Path

from chaos.workload.fix_initiator import encode, now

initiator, dictionary = sys.argv[1:]
settings = Path(os.environ["QAEXCHANGE_FIX_SETTINGS"])
settings.write_text(settings.read_text().replace("=FIX44.xml", f"={dictionary}"))
command = [initiator, settings, dictionary, os.environ["QAEXCHANGE_TOKEN"]]
engine = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
logged_on = threading.Event()


def listen():
    with Path(os.environ["QAEXCHANGE_FILLS"]).open("w", buffering=1) as fills:
        for line in engine.stdout:
            logged_on.set()
            fields = dict(one.split("=", 1) for one in line.decode().split("\x01") if "=" in one)
            if line.startswith(b"app") and fields.get("150") == "F":
                names = {"instrument_id": "55", "trade_id": "527", "volume": "32", "price": "31"}
                print(json.dumps({name: fields[tag] for name, tag in names.items()}), file=fills)


threading.Thread(target=listen, daemon=True).start()
logged_on.wait()
for number in itertools.count():
    side = 1 + number % 2
    lots = 1 + number // 2  # no two orders are equal
    order = [(35, "D"), (11, f"o{number}"), (55, "m"), (54, side), (60, now()), (38, lots), (40, 1), (77, "O")]
    engine.stdin.write(encode(order) + b"\n")
    time.sleep(0.5)
