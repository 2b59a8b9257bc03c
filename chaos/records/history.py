"""The history file of a chaos run, which records client requests and responses, node status and faults.

One process with one clock writes one JSON object per line. Together with the replicated log, this is enough to check a
run without the cluster. Checkers refer to lines by number, starting at 1.

    with History.create(directory / "history.jsonl") as history:
        op = history.invoke("trader 1", "submit", {"account_id": "ACC_00000001", "volume": 1})
        history.done(op, "ok", log_index=18, result={"order_id": "O0000000001"})
    for line, record in read(directory / "history.jsonl"): ...
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from decimal import Decimal
from pathlib import Path
from types import TracebackType
from typing import Any, BinaryIO, Final, Literal, Self

import msgspec

Outcome = Literal["ok", "fail", "unknown"]
Phase = Literal["injected", "verified", "healed", "failed", "unhealed"]
Holding = Literal["account", "orders", "positions", "trades"]
# Of a user's program. It is `idle` if it sent no order in time, and `hung` if it stayed on a silent connection. It must
# write the fills from before `due`. At `waited`, the run stopped waiting for it to give up on a late reply.
ProgramPhase = Literal["started", "waited", "idle", "hung", "due", "interrupted", "exited"]
GreedPhase = Literal["without", "with", "over"]
Level = Literal["", "linearizable", "leader", "stale"]

RUN_ENDED: Final = "the run ended before the answer came"  # error of a request abandoned at the end of a run
THE_PROGRAM: Final = "(program)"  # the target of a fault that hits an order of a user's program
POWER_CUT: Final = "power cut command"  # the mechanism of a fault of `chaos attach` that is declared a power cut
READER: Final = "reader of "  # before a URL: the name of a client that reads only from that node, without retries
BUFFER_BYTES: Final = 1 << 18  # write buffer; the history is never held in memory


class Record(msgspec.Struct, frozen=True, gc=False, omit_defaults=True, tag_field="kind"):
    """Base class of the records in a chaos run's history. `at_s` is the time in seconds since the run began, on a
    monotonic clock.
    """

    at_s: float


class Invoke(Record, frozen=True, gc=False, tag="invoke"):
    """The start of a request, recorded before its first byte is sent.

    `arguments` include the `client_order_id` or `request_id`. `level` is the consistency level of a read.
    """

    op: int  # dense, from 0
    client: str
    action: str  # submit, submit_many, cancel, modify, cancel_all, deposit, withdraw, read_account, read_orders, ...
    arguments: Mapping[str, Any] = {}
    level: Level = ""


class Done(Record, frozen=True, gc=False, tag="done"):
    """A history record with the final result of a client request, after all retries.

    The outcome `ok` means that it was committed at `log_index`. `fail` means that it had no effect; if there is a
    `log_index`, the exchange rejected it in that entry with the error `code`. `unknown` means that the client cannot
    tell. For a read, `applied_index` is the log index at which it was served.
    """

    op: int
    outcome: Outcome
    node: str = ""  # the node that responded
    log_index: int = 0
    state_hash: str = ""
    applied_index: int = 0
    code: int = 0  # error code
    error: str = ""
    result: Any = None


class Pushed(Record, frozen=True, gc=False, tag="pushed"):
    """A history record with one message that the server pushed to a test client.

    The client also records when it connects, and when the server resets its stream of account events, as `{"type":
    "connected", "resume_from": 17}` and `{"type": "reset", ...}`.
    """

    client: str
    message: Mapping[str, Any]
    event_seq: int = 0  # 0 unless this is a private event
    prev_seq: int = 0
    log_index: int = 0


class Fault(Record, frozen=True, gc=False, tag="fault"):
    """A history record for one phase of a fault, such as injected or healed. If a fault is never recorded as
    `verified`, the run is invalid. `name` is its mechanism, such as SIGKILL.
    """

    name: str
    target: str
    phase: Phase
    detail: str = ""
    label: str = ""  # its name in a scenario file, such as kill
    number: int = 0  # tells apart equal faults that overlap; 0 before release 0.18.0
    nodes: tuple[str, ...] | None = None  # see `chaos.faults.Fault.affected`; None before release 0.20.0


class Seen(Record, frozen=True, gc=False, tag="seen"):
    """A history record with a node's reported status, or the reason why it did not respond."""

    node: str
    role: str = ""
    term: int = 0
    commit_index: int = 0
    applied_index: int = 0
    state_hash: str = ""
    problem: str = ""
    turn_wait_ms: float = 0.0  # longest event-loop delay of consensus in the last ten seconds
    compiled: bool | None = None  # the node runs the compiled build; None if it did not say
    leads_to: int = 0  # the last index in its log, if it says that it leads and can commit; 0 before release 0.19.0
    unlinked: tuple[str, ...] = ()  # if it leads, the members to which it has no connection
    compiled_failed: bool | None = None  # it restarted interpreted after an exception; None before release 0.20.0
    boot_id: str = ""  # changes whenever its machine starts; empty before release 0.21.0


class Held(Record, frozen=True, gc=False, tag="held"):
    """A history record with part of an account's final state, as read through the public API."""

    what: Holding
    account_id: str
    items: Sequence[Any]
    busy: bool = False  # others may have traded meanwhile, and moved the prices


class Offered(Record, frozen=True, gc=False, tag="offered"):
    """A history record with the result of sending orders at a fixed rate on one account (`chaos.load.flood`)."""

    account_id: str
    seconds: float
    capacity: float  # closed-loop orders/s, measured before and after the flood
    offered: int  # orders due during the flood
    sent: int  # orders sent, including the capacity measurements
    done: int
    done_before: int  # orders acknowledged in the capacity measurements
    refused: int  # rejected as OVERLOADED
    unknown: int  # lost with a connection, or given another response
    answer_ms: tuple[float, float]  # p50 and p99
    refusal_ms: tuple[float, float]
    silence_ms: float  # the longest time in which nothing was acknowledged
    elections: int
    blows: int  # number of faults injected into the leader, each of which causes an election


class Greed(Record, frozen=True, gc=False, tag="greed"):
    """A history record that marks the start of a phase in the scenario where one user takes all it can
    (`chaos.load.greedy`): the baseline, the load, or the end.
    """

    phase: GreedPhase


class Refusal(msgspec.Struct, frozen=True, omit_defaults=True):
    """The API error or WebSocket close code with which the server rejected a test client's request."""

    code: int = 0
    name: str = ""  # name of the API error or connection exception
    status: int = 0  # HTTP status of the error
    closed: int = 0
    waits: bool = False  # the error included a retry delay


class Taken(Record, frozen=True, gc=False, tag="taken"):
    """A history record of how much of one resource a user obtained while trying to exhaust every limit, and the
    rejections that it received.
    """

    what: str
    count: int
    refusals: Sequence[tuple[Refusal, int]] = ()
    beyond: Sequence[str] = ()  # documented behaviour of the applicable limits (`qaexchange limits`)


class Served(Record, frozen=True, gc=False, tag="served"):
    """The result of an ordinary user's request while another user tries to exhaust every limit, with the reason if it
    failed.
    """

    what: str
    problem: str = ""


class Note(Record, frozen=True, gc=False, tag="note"):
    """A history record with a line of free text, shown in the report's timeline."""

    text: str
    is_routine: bool = False  # not worth a line on the console


class Required(Record, frozen=True, gc=False, tag="required"):
    """A history record with the features that the run must use to be valid, each with the least number of times."""

    features: Mapping[str, int]


class Restored(Record, frozen=True, gc=False, tag="restored"):
    """A history record with the state that a node reported after it was restored from a backup."""

    applied_index: int
    state_hash: str


class Copied(Record, frozen=True, gc=False, tag="copied"):
    """A history record with a page that a consumer of the change feed stored."""

    client: str
    tables: tuple[str, ...]  # empty for all
    changes: str  # a JSON array, which keeps decimals exact
    complete_to: int  # the copy must now have every change up to this log index


class Unchecked(Record, frozen=True, gc=False, tag="unchecked"):
    """A history record that says why some evidence could not be collected."""

    why: str


class Program(Record, frozen=True, gc=False, tag="program"):
    """A history record with a phase in the life of a user's program. The first has the terms of its verdict."""

    phase: ProgramPhase
    status: int | None = None  # its exit status
    wall_ns: int = 0  # the time of day at `at_s`
    user: str = ""
    faults_min: int = 1
    limits: Mapping[str, float] = {}
    wrong_positions: Mapping[str, tuple[int, int]] = {}  # the real and the written lots, unless they stayed equal
    distinct_orders: bool = False


class Connected(Record, frozen=True, gc=False, tag="connected"):
    """A history record for each connection that a user's program opened."""


class Sent(Record, frozen=True, gc=False, tag="sent"):
    """A history record with an order that a user's program sent. It is `hit` if it met the latest fault."""

    protocol: str
    key: str
    instrument: str
    terms: str
    hit: bool = False


class LostCancel(Record, frozen=True, gc=False, tag="lost cancel"):
    """A history record for a cancel of a user's program that the latest fault dropped."""


class Answered(Record, frozen=True, gc=False, tag="answered"):
    """A history record for the moment at which a user's program was shown the outcome of the hit order in `line`."""

    line: int


class LoadEnded(Record, frozen=True, gc=False, tag="load ended"):
    """A history record for the moment at which the test clients stop sending. Silence after it is no outage."""


class Majority(Record, frozen=True, gc=False, tag="majority"):
    """A history record for the moment at which a file's faults leave no working majority, or allow one again."""

    exists: bool


class OutageLimit(Record, frozen=True, gc=False, tag="outage limit"):
    """A history record with a scenario file's `max_outage`, which applies from now until the load ends."""

    seconds: float


class Revoked(Record, frozen=True, gc=False, tag="revoked"):
    """A history record for the acknowledgement that an API key was revoked, or a login was ended."""

    credential: str  # such as "key 3"
    issued_index: int  # it was valid at this log entry; 0 if that is not known
    log_index: int  # of the revocation; 0 if the response did not say


class LateWrite(Record, frozen=True, gc=False, tag="late write"):
    """A history record that precedes a write with a revoked credential, to one node."""

    credential: str
    url: str
    account_id: str
    request_id: str


class LateWriteAccepted(Record, frozen=True, gc=False, tag="late write accepted"):
    """A history record for a node's response that such a write has succeeded."""

    request_id: str


class Setup(Record, frozen=True, gc=False, tag="setup"):
    """A history record that precedes the load, from release 0.19.0 on."""

    nodes: Mapping[str, str]  # the URL that the test clients use → the node's name
    is_attached: bool = False  # others cause the faults, so the history does not prove what they were
    needs_log: bool = False  # the run is invalid without the log of its whole duration; so from release 0.21.0 on


AnyRecord = (
    Invoke | Done | Pushed | Fault | Seen | Held | Offered | Greed | Taken | Served | Note | Required | Restored
    | Unchecked | Program | Connected | Sent | LostCancel | Answered | LoadEnded | Majority | OutageLimit | Setup
    | Copied | Revoked | LateWrite | LateWriteAccepted
)  # fmt: skip


class HistoryError(Exception):
    """The history file of a chaos run cannot be read. The message names the file and line."""


class History:
    """Writes the history file of a chaos run. The `recorded` callback receives each record and its line number."""

    def __init__(self, file: BinaryIO, clock: Callable[[], float] = time.perf_counter) -> None:
        self._file = file
        self._clock = clock
        self._began_s = clock()
        self._encode = msgspec.json.Encoder(decimal_format="number").encode_into
        self._line = bytearray()
        self.lines = 0
        self.operations = 0
        self.recorded: Callable[[int, AnyRecord], None] = _ignore

    @classmethod
    def create(cls, path: Path, clock: Callable[[], float] = time.perf_counter) -> Self:
        """Create a history file. Raises FileExistsError instead of overwriting one."""
        return cls(path.open("xb", buffering=BUFFER_BYTES), clock)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._file.close()

    def now(self) -> float:
        """Return the seconds since the run began, to the microsecond."""
        return round(self._clock() - self._began_s, 6)

    def write(self, record: AnyRecord) -> int:
        """Append a record to the history file and return its line number."""
        self._encode(record, self._line)
        self._line += b"\n"
        self._file.write(self._line)
        self.lines += 1
        self.recorded(self.lines, record)
        return self.lines

    def invoke(self, client: str, action: str, arguments: Mapping[str, Any], level: Level = "") -> int:
        """Record the start of a client request. Return an operation number, which `done` needs to record the result."""
        op = self.operations
        self.operations += 1
        self.write(Invoke(self.now(), op, client, action, arguments, level))
        return op

    def done(self, op: int, outcome: Outcome, **what: Any) -> Done:
        """Record the result of a request. `what` holds the other fields of `Done`."""
        record = Done(self.now(), op, outcome, **what)
        self.write(record)
        return record

    def note(self, text: str, *, is_routine: bool = False) -> None:
        self.write(Note(self.now(), text, is_routine))


# Decimal numbers in arguments and results are prices and money, so decode them exactly.
decode: Final[Callable[[bytes], AnyRecord]] = msgspec.json.Decoder(AnyRecord, float_hook=Decimal).decode


def read(path: Path) -> Iterator[tuple[int, AnyRecord]]:
    """Yield each record of a history file with its line number. Raises HistoryError."""
    for line, _, record in read_sized(path):
        yield line, record


def read_sized(path: Path) -> Iterator[tuple[int, int, AnyRecord]]:
    """Yield each record of a history file with its line number and its size in bytes."""
    with path.open("rb") as file:
        for line, text in enumerate(file, 1):
            try:
                record = decode(text)
            except (msgspec.DecodeError, UnicodeDecodeError) as error:
                raise HistoryError(f"{path}, line {line}: {error}") from error
            yield line, len(text), record


def parts(invoke: Invoke, done: Done) -> Iterator[tuple[Invoke, Done]]:
    """Yield a recorded request with its result. A batch of orders (`submit_many`) yields one pair per order."""
    if invoke.action != "submit_many":
        yield invoke, done
        return
    orders = invoke.arguments["orders"]
    alike = {"outcome": done.outcome, "code": done.code, "error": done.error}
    told: list[dict[str, Any]] = done.result or [alike] * len(orders)
    for order, one in zip(orders, told, strict=True):
        arguments = {"account_id": invoke.arguments["account_id"], **order}
        outcome: dict[str, Any] = {"node": done.node, **one}
        yield (
            Invoke(invoke.at_s, invoke.op, invoke.client, "submit", arguments),
            Done(done.at_s, done.op, **outcome),
        )


def acknowledged(done: Done) -> int:
    """Return the number of acknowledged commands, counting each order of a batch separately."""
    if done.outcome == "ok" and isinstance(done.result, list):
        return sum(isinstance(one, dict) and one.get("outcome", "ok") == "ok" for one in done.result)
    return int(done.outcome == "ok")


def has_idempotency_key(arguments: Mapping[str, Any]) -> bool:
    """Return True if the request carries an idempotency key and is therefore safe to retry."""
    return (
        "client_order_id" in arguments
        or "request_id" in arguments
        or all("client_order_id" in order for order in arguments.get("orders", ({},)))
    )


def is_exchange_result(done: Done) -> bool:
    """Return True if the exchange itself accepted or rejected a request. Error codes from 5000 up mean that the API or
    the cluster failed it instead.
    """
    return done.outcome == "ok" or 0 < done.code < 5_000


def _ignore(_line: int, _record: AnyRecord) -> None:
    pass
