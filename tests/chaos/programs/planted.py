"""Buys one lot after another and writes its fills, with the fault that its argument names, or with `none`.

With `position` as the second argument, the program over REST writes its position instead. With `late`, the one on a
socket does, a second after each fill. With `distinct`, the one on a socket buys a lot more each time.
"""

import itertools
import json
import os
import sys
import threading
import time
import urllib.request
from pathlib import Path

from websockets.exceptions import WebSocketException
from websockets.sync.client import connect

FAULT = sys.argv[1]
URL, TOKEN = os.environ["QAEXCHANGE_URL"], os.environ["QAEXCHANGE_TOKEN"]
ORDER = {"instrument_id": "m", "direction": "BUY", "offset": "OPEN", "volume": 1, "price_type": "MARKET"}
ORDER["account_id"] = os.environ["QAEXCHANGE_ACCOUNT"]


def write(fill):
    with Path(os.environ["QAEXCHANGE_FILLS"]).open("a") as file:
        print(json.dumps(fill), file=file)


def over_rest():
    headers = {"Authorization": f"Bearer {TOKEN}"}
    request = urllib.request.Request(f"{URL}/api/order/submit", json.dumps(ORDER).encode(), headers)
    position = 0
    while True:
        try:
            result = json.load(urllib.request.urlopen(request, timeout=2))["data"]
            position += result["filled_volume"]
            for line in [{"position": position}] if "position" in sys.argv else result["trades"]:
                write(line | {"instrument_id": result["instrument_id"]})
        except OSError as error:
            print(error)
        time.sleep(0.3)


def over_a_socket():
    keys, event_seq = (f"order-{number}" for number in itertools.count()), None
    key, has_traded, positions = next(keys), False, itertools.count(1)

    def receive(kind):
        nonlocal event_seq
        while True:
            message = json.loads(socket.recv(None if FAULT == "no-timeout" else 2))
            if message["type"] == "trade" and "late" in sys.argv:
                line = {"instrument_id": message["instrument_id"], "position": next(positions)}
                threading.Timer(1, write, [line]).start()
            elif message["type"] == "trade":
                write(message)
            if message["type"] != "auth_response" or event_seq is None:
                event_seq = message.get("event_seq", event_seq)
            if message["type"] == kind:
                return message

    while True:
        try:
            with connect(URL.replace("http", "ws") + "/ws", ping_interval=None, close_timeout=0.1) as socket:
                resume = {} if FAULT == "no-resume" or event_seq is None else {"resume_from": event_seq}
                socket.send(json.dumps({"type": "auth", "token": TOKEN} | resume))
                receive("auth_response")
                while True:
                    socket.send(json.dumps({"type": "submit_order", "client_order_id": key} | ORDER))
                    has_traded = True
                    if receive("order_response")["success"]:
                        key = next(keys)
                        ORDER["volume"] += "distinct" in sys.argv
                    time.sleep(0.3)
        except (OSError, WebSocketException) as error:
            print(repr(error))
            time.sleep(3_600 if FAULT == "no-reconnect" and has_traded else 0.3)


Path(os.environ["QAEXCHANGE_FILLS"]).touch()
over_rest() if FAULT == "no-key" else over_a_socket()
