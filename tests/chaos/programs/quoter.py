"""Places a bid far from the market and cancels it, again and again. Its argument names how it treats a failure.

`careless` takes a timeout to mean that the order was not placed, and never repeats a cancel. `patient` outwaits every
late reply, and repeats everything. `correct` does so after a timeout. `at-exit` repeats its orders, and sends one
cancel for all of them as it exits.
"""

import itertools
import json
import os
import signal
import sys
import time
import urllib.error
import urllib.request
import uuid
from http.client import HTTPException

KIND = sys.argv[1]
ACCOUNT = {"account_id": os.environ["QAEXCHANGE_ACCOUNT"]}


def call(path, body=None, *, repeats=True):
    headers = {"Authorization": f"Bearer {os.environ['QAEXCHANGE_TOKEN']}"}
    while True:
        request = urllib.request.Request(
            os.environ["QAEXCHANGE_URL"] + path, body and json.dumps(body).encode(), headers
        )
        try:
            return json.load(urllib.request.urlopen(request, timeout=100 if KIND == "patient" else 5))["data"]
        except urllib.error.HTTPError as error:
            if error.code < 500 and error.code != 421:
                return None
        except (OSError, HTTPException) as error:
            if not repeats:
                return None
            if KIND == "careless" and isinstance(error, TimeoutError) and body:
                body["client_order_id"] = uuid.uuid4().hex
        time.sleep(0.2)


stopping = []
signal.signal(signal.SIGINT, lambda *_: stopping.append(True))
price = int(call("/api/market/tick/m")["last_price"]) - 100
bid = {"instrument_id": "m", "direction": "BUY", "offset": "OPEN", "price": price}
for lots in itertools.count(1):
    placed = call("/api/order/submit", ACCOUNT | bid | {"volume": lots, "client_order_id": uuid.uuid4().hex})
    if KIND != "at-exit":
        call("/api/order/cancel", ACCOUNT | {"order_id": placed["order_id"]}, repeats=KIND in ("patient", "correct"))
    time.sleep(0.3)
    if stopping:
        break
if KIND == "at-exit":
    call("/api/order/cancel-all", ACCOUNT, repeats=False)
