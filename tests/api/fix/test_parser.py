"""Seeded property tests of the FIX parser."""

from __future__ import annotations

import random

import pytest
from msgspec.structs import replace

from api.base.errors import ApiError
from api.fix import messages, order_messages
from api.fix.framing import Framer, frame
from api.fix.logon import check_sending_time, read_logon
from api.fix.messages import InvalidMessage, parse
from api.fix.plain_orders import PlainOrders
from api.socket_backend.plain_commands import request_of
from chaos.workload.fix_initiator import Field, encode

TIME = "20270115-01:30:00.000"
HEADER: list[Field] = [(49, "desk"), (56, "QAEXCHANGE"), (34, 2), (52, TIME)]
ORDER: list[Field] = [(11, "a"), (55, "cu2701"), (54, 1), (60, TIME), (38, 1), (40, 2), (44, "70000.5")]
EXTRAS: list[list[Field]] = [
    [(453, 2), (448, "a"), (452, 1), (448, "b"), (452, 3)], [(354, 9), (355, "\x018=FIX\x01=\x01")], [(58, "a=b")],
    [(386, 1), (336, "CURRENT")], [(18, "6 G")], [(432, 20270115)], [(110, 1)], [(98, 0), (108, 30), (554, "secret")],
]  # fmt: skip
NOISE = [
    b"\x01",
    b"=",
    b"8=FIX.4.4\x01",
    b"9=",
    b"10=000\x01",
    b"-",
    b".",
    b"0",
    b"9" * 30,
    b"\xff",
    b"\xb2",
    b"35=",
    b" ",
]


def valid(rng: random.Random) -> list[Field]:
    body = [
        *rng.sample(ORDER, len(ORDER)),
        *(field for extra in rng.sample(EXTRAS, rng.randrange(4)) for field in extra),
    ]
    return [(35, "D"), *rng.sample(HEADER, len(HEADER)), *body]


def mutated(rng: random.Random, data: bytes) -> bytes:
    for _ in range(rng.randint(1, 3)):
        place = rng.randrange(len(data) + 1)
        data = data[:place] + rng.choice((b"", rng.randbytes(1), *NOISE)) + data[place + rng.choice((0, 1, 1, 5)) :]
    return data


def fed_in_pieces(rng: random.Random, framer: Framer, data: bytes, limit: int) -> list[str]:
    bodies, start = [], 0
    while start < len(data):
        size = rng.choice((1, 2, 7, 50, 1_000))
        bodies += framer.feed(data[start : start + size])
        assert framer.buffered_bytes <= limit + 40
        start += size
    return bodies


def test_valid_messages_are_parsed_however_the_stream_is_split() -> None:
    rng = random.Random(1)
    for _ in range(150):
        sent, framer = [valid(rng) for _ in range(5)], Framer(1_000)
        parsed = [parse(body) for body in fed_in_pieces(rng, framer, b"".join(map(encode, sent)), 1_000)]
        assert (len(parsed), framer.garbled, framer.buffered_bytes) == (5, 0, 0)
        for fields, message in zip(sent, parsed, strict=True):
            assert message.problem is None
            assert message == {str(tag): str(value) for tag, value in fields if tag not in (448, 452, 336)}


def test_a_damaged_message_costs_no_later_message_and_the_buffer_stays_bounded() -> None:
    rng, recovered = random.Random(2), 0
    for _ in range(600):
        good, framer = encode(valid(rng)), Framer(400)
        bodies = fed_in_pieces(rng, framer, mutated(rng, encode(valid(rng))) + good * 4, 400)
        if framer.failure is None:
            assert [frame(body + "\x01") for body in bodies[-4:]] == [good] * 4
            recovered += 1
    assert recovered > 500


@pytest.mark.integration
def test_any_body_is_translated_or_rejected_with_a_well_formed_reply() -> None:
    rng, outcomes = random.Random(3), set()
    for _ in range(3_000):
        text = "\x01".join(f"{tag}={value}" for tag, value in valid(rng))
        body = "35=" + mutated(rng, text[3:].encode()).decode("latin-1")
        message, strict = parse(body), messages._parse_strictly(body)
        assert (
            (message, str(message.problem)) == (strict, str(strict.problem)) == (parse(body), str(parse(body).problem))
        )
        for read in (order_messages.new_order, lambda one: read_logon(one, 1_799_976_600 * 10**9)):
            try:
                if message.problem is not None:
                    raise message.problem
                if message["35"] == "D" and (read is order_messages.new_order or {"98", "108"} <= message.keys()):
                    read(message)
                    outcomes.add("accepted")
            except InvalidMessage as problem:
                outcomes.add(problem.reason)
                message["34"] = "2"
                reply = parse("35=" + messages.session_reject(message, problem).removesuffix("\x01"))
                assert reply.keys() <= {"35", "45", "371", "372", "373", "58"}
                assert reply["373"] == str(int(problem.reason))
            except ApiError:
                outcomes.add("refused")
    assert outcomes >= {"accepted", "refused", 0, 1, 4, 5, 6, 13, 16}


def test_the_fast_path_reads_only_what_the_general_path_reads_the_same_way() -> None:
    rng, now_s, read = random.Random(4), 1_799_976_600, 0
    for _ in range(30):
        optional = rng.sample([(1, "ACC_1"), (59, 3), (77, "C"), (21, 1), (58, "note")], rng.randrange(6))
        text = "\x01".join(f"{tag}={value}" for tag, value in [(35, "D"), *HEADER, *rng.sample(ORDER, 7), *optional])
        plain = PlainOrders()
        plain.learn(parse(text))
        assert plain.read(text, 2, now_s) is not None
        assert plain.read(text, 3, now_s) is plain.read(text, 2, now_s + 121) is None
        for _ in range(200):
            place = rng.randrange(len(text))
            body = text[:place] + rng.choice("0134569.- =\x01\xb2OK") + text[place + rng.randrange(2) :]
            if (row := plain.read(body, 2, now_s)) is not None:
                read += 1
                message = parse(body)
                assert (message.problem, message["49"], message["56"], message.number("34")) == (
                    None,
                    "desk",
                    "QAEXCHANGE",
                    2,
                )
                check_sending_time(message, now_s * 10**9)
                general = order_messages.new_order(message)
                assert general.price_type == "LIMIT"
                assert request_of(row) == replace(general, price_type=None, account_id=general.account_id or "")
    assert read > 500


def test_checksums_are_right_for_long_and_binary_messages() -> None:
    for text in ("\x7f" * size for size in range(480, 540)), ("\xff" * size for size in range(230, 290)):
        for data in (frame(f"35=0\x0158={value}\x01") for value in text):
            assert int(data[-4:-1]) == sum(data[:-7]) % 256
