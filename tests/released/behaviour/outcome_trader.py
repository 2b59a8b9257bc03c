"""Sends frames on a socket with whichever Python client is installed, and reports what the client says of each request.

It reads two lines of JSON for each socket: how to log in and the frames to send, and then further frames. It answers
the second line with the verdicts.
"""

import json
import sys

import trio

import qaexchange
from qaexchange import Cancel, ClientError, NewOrder, SocketSettings, TrioClient

# So that only the test ends a connection, and not a busy machine.
PATIENT = dict.fromkeys(("pong_timeout_s", "reply_timeout_s", "silence_s", "connect_timeout_s", "auth_timeout_s"), 60)
url = sys.argv[1]


async def read():
    return json.loads(await trio.to_thread.run_sync(sys.stdin.readline) or "null")


def request_of(fields):
    return Cancel(**fields) if "order_id" in fields else NewOrder(**fields)


def verdict_of(result):
    if not isinstance(result, ClientError):
        return "executed"
    return "unknown" if result.may_have_run else f"not executed: {result}"


async def send(socket, frame, verdicts):
    requests = list(map(request_of, frame))
    try:
        if len(requests) > 1:
            results = await (await socket.begin(requests)).wait()
        elif isinstance(requests[0], Cancel):
            results = [await socket.cancel(requests[0].account_id, requests[0].order_id)]
        else:
            results = [await socket.submit(requests[0])]
    except ClientError as error:
        results = [error] * len(requests)
    for fields, result in zip(frame, results, strict=True):
        verdicts[fields.get("order_id") or fields["client_order_id"]] = verdict_of(result)


async def trade(plan):
    verdicts = {}
    async with TrioClient([url], timeout_s=60) as client:
        if plan["password"]:
            await client.login(plan["username"], plan["password"])
        else:
            client.use_token(plan["token"])
        settings = SocketSettings(packed=plan["packed"], session=plan["session"], **PATIENT)
        async with client.open_socket(settings) as socket, trio.open_nursery() as nursery:
            for frame in plan["frames"]:
                nursery.start_soon(send, socket, frame, verdicts)
            for frame in await read():
                nursery.start_soon(send, socket, frame, verdicts)
    return verdicts


async def main():
    while plan := await read():
        print(json.dumps({"client": qaexchange.__file__, "verdicts": await trade(plan)}), flush=True)


trio.run(main)
