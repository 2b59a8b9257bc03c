"""Encodes and decodes the messages between cluster members, in an explicit, size-limited format without pickle (hazard
P14).

A frame is `length u32 | kind u8 | sender's term u64 | sequence u64 | body`, little-endian; `length` counts the bytes
after it. PySyncObj's own messages lack the term and the sequence. The term identifies stale acknowledgements (P6), and
the sequence tells a linearizable read which request was answered.

Messages are dicts in PySyncObj's format. Anything that does not decode exactly raises MalformedFrame, and its link is
dropped. Entries are verified here, before any other code sees them.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator
from typing import Any, NamedTuple

import msgspec

from consensus.log import entry
from consensus.monitoring.round_trips import REPORT_BYTES_MAX, Report
from consensus.network import peer_admission, protocols
from consensus.network.peer_admission import PeerInfo, PeerRejection
from storage.release import RELEASE

FRAME_BYTES_MAX = 2 * 1024 * 1024
LENGTH = struct.Struct("<I")
_ENVELOPE = struct.Struct("<IBQQ")
_AFTER_LENGTH = struct.Struct("<BQQ")
_APPEND = struct.Struct("<QQQI")  # commit index, previous index, previous term, number of entries
_ENTRY = struct.Struct("<QI")  # term, bytes
_ACK = struct.Struct("<QBB")  # next index, reset, success
_ACK_FRAME = struct.Struct(_ENVELOPE.format + _ACK.format[1:])
_CANDIDACY = struct.Struct("<QQQ")  # term, last log index, last log term
_TERM = struct.Struct("<Q")
_CLOCK = struct.Struct("<q")  # signed and unchecked: a clock that is off by a century must not break the link
_INSTALL = struct.Struct("<Q32s")  # file size, digest; the snapshot header follows
_CHUNK = struct.Struct("<QQ")  # transfer id, offset; the data follows
_INSTALL_ACK = struct.Struct("<QQB")  # transfer id, bytes written, verdict; a reason follows
_LIMIT = 1 << 62  # no real index, term or sequence comes near this

_KINDS = {
    "append_entries": 1,
    "next_node_idx": 2,
    "request_vote": 3,
    "response_vote": 4,
    "prevote": 5,
    "prevote_ok": 6,
    "higher_term": 7,
    "ping": 8,
    "timeout_now": 20,
    "request_vote_agreed": 21,  # a request_vote from the target of a leadership transfer
    "held": 9,
    "install_begin": 10,
    "install_chunk": 11,
    "install_ack": 12,
    "clock": 13,  # since protocol 3
    "card": 14,  # since protocol 3
    "note": 15,  # since protocol 3
    "snapshotting": 16,  # since protocol 3; releases before 0.10.0 ignore it
    "report": 17,  # since protocol 3; releases before 0.14.0 ignore it
    "transfer": 18,  # likewise
}
_NAMES = {kind: name for name, kind in _KINDS.items()}

INSTALL_VERDICTS = ("receiving", "whole", "not needed", "refused", "damaged")
INSTALL_HEADER_BYTES_MAX = 64 * 1024
INSTALL_CHUNK_BYTES_MAX = 1024 * 1024
INSTALL_REASON_BYTES_MAX = 500
NOTE_BYTES_MAX = 4096

HELLO_MAGIC = b"QAXRAFT\x00"
# Magic, protocol, incarnation, link number, and the lengths of three names, the peer info and the rejection.
_HELLO = struct.Struct("<8sHQQBBBHH")
HELLO_HEAD_BYTES = _HELLO.size

Message = dict[str, Any]


class MalformedFrame(ValueError):
    """A peer sent a message that is not valid in this release's protocol."""


class UnknownKind(MalformedFrame):
    """A peer sent a message of an unknown type, perhaps because it runs a later release. Protocol version 3 ignores
    such messages (`protocols`).
    """


class OtherRelease(MalformedFrame):
    """The peer runs a release with an incompatible protocol or entry format."""

    def __init__(self, what: str, remedy: str) -> None:
        super().__init__(what)
        self.remedy = remedy


class Frame(NamedTuple):
    term: int  # the sender's term when it sent the frame
    sequence: int
    message: Message


class Hello(NamedTuple):
    """The handshake message: the first message that each end of a peer connection sends."""

    cluster: str
    sender: str
    receiver: str
    incarnation: int  # random per process, to tell a restart from a delayed old link
    link: int  # counts the links that this process opened to this peer
    card: PeerInfo | None = None  # the sender's description of itself
    refusal: PeerRejection | None = None  # in a response: why the link is rejected
    protocol: int = protocols.OLDEST  # protocol version of the link


def split(received: bytearray) -> Iterator[bytes]:
    """Remove the complete frames from the front of `received`, and yield them without their length prefixes.

    At most one partial frame remains. Raises MalformedFrame as soon as a length exceeds FRAME_BYTES_MAX; the link is
    then unusable.
    """
    offset, size = 0, len(received)
    while size - offset >= LENGTH.size:
        (length,) = LENGTH.unpack_from(received, offset)
        if length > FRAME_BYTES_MAX:
            raise MalformedFrame(f"the peer sent a frame of {length} bytes; the limit is {FRAME_BYTES_MAX}")
        start = offset + LENGTH.size
        if size - start < length:
            break
        yield bytes(received[start : start + length])
        offset = start + length
    del received[:offset]


def encode(message: Message, term: int, sequence: int) -> bytes:
    """Encode one frame with its length prefix. Raises ValueError for a message that must never be sent."""
    kind = message["type"]
    if kind == "request_vote" and message.get("agreed"):
        kind = "request_vote_agreed"
    if kind == "append_entries":
        body = _encode_append(message)
    elif kind == "next_node_idx":
        body = _ACK.pack(message["next_node_idx"], message["reset"], message["success"])
    elif kind in ("request_vote", "request_vote_agreed", "prevote"):
        body = _CANDIDACY.pack(message["term"], message["last_log_index"], message["last_log_term"])
    elif kind in ("response_vote", "prevote_ok", "higher_term", "timeout_now"):
        body = _TERM.pack(message["term"])
    elif kind == "held":
        body = _TERM.pack(message["index"])
    elif kind in ("ping", "snapshotting"):
        body = b""
    elif kind == "note":
        body = message["data"]
    elif kind == "transfer":
        target = message["target"].encode()
        body = bytes([len(target)]) + target + message["command"]
    elif kind == "report":
        body = msgspec.msgpack.encode(message["report"])
    elif kind == "card":
        body = peer_admission.encode(message["card"], protocols.EXTENSIBLE)
    elif kind == "clock":
        body = _CLOCK.pack(message["time_ns"])
    elif kind == "install_begin":
        body = _INSTALL.pack(message["size"], message["digest"]) + message["header"]
    elif kind == "install_chunk":
        body = _CHUNK.pack(message["number"], message["offset"]) + message["data"]
    elif kind == "install_ack":
        verdict = INSTALL_VERDICTS.index(message["verdict"])
        # do not split a character
        reason = message["reason"].encode()[:INSTALL_REASON_BYTES_MAX].decode(errors="ignore")
        body = _INSTALL_ACK.pack(message["number"], message["offset"], verdict) + reason.encode()
    else:
        raise ValueError(f"a message of type {kind!r} cannot be sent")
    return _ENVELOPE.pack(_AFTER_LENGTH.size + len(body), _KINDS[kind], term, sequence) + body


def encode_acknowledgement(index: int, term: int, sequence: int) -> bytes:
    """Encode the frame that acknowledges the entries up to `index`. This is a shortcut for `encode`."""
    return _ACK_FRAME.pack(_ACK_FRAME.size - LENGTH.size, _KINDS["next_node_idx"], term, sequence, index + 1, 0, 1)


def decode(data: bytes) -> Frame:
    """Decode a frame without its length prefix. Raises MalformedFrame."""
    try:
        return _decode(data)
    except entry.LaterEntry as error:
        raise OtherRelease(str(error), "upgrade qaexchange on this node; nothing is lost meanwhile") from error
    except (struct.error, UnicodeDecodeError, entry.MalformedEntry) as error:
        raise MalformedFrame(str(error)) from error


def _decode(data: bytes) -> Frame:
    kind, term, sequence = _AFTER_LENGTH.unpack_from(data)
    body = data[_AFTER_LENGTH.size :]
    name = _NAMES.get(kind)
    _bounded(term, sequence)
    message: Message = {"type": name}
    if name == "append_entries":
        _decode_append(body, term, message)
    elif name == "next_node_idx":
        index, reset, success = _ACK.unpack(body)
        _bounded(index)
        # Entry 1 is the same no-op on every node, so no node can lack an index below 2.
        if index < 2 or reset > 1 or success > 1 or reset == success:
            raise MalformedFrame(f"invalid acknowledgement: next index {index}, reset {reset}, success {success}")
        message |= {"next_node_idx": index, "reset": bool(reset), "success": bool(success)}
    elif name in ("request_vote", "request_vote_agreed", "prevote"):
        candidacy, last_index, last_term = _CANDIDACY.unpack(body)
        _bounded(candidacy, last_index, last_term)
        message |= {"term": candidacy, "last_log_index": last_index, "last_log_term": last_term}
        if name == "request_vote_agreed":
            message |= {"type": "request_vote", "agreed": True}
    elif name in ("response_vote", "prevote_ok", "higher_term", "timeout_now"):
        (answered,) = _TERM.unpack(body)
        _bounded(answered)
        message["term"] = answered
    elif name == "held":
        (message["index"],) = _TERM.unpack(body)
        _bounded(message["index"])
    elif name == "clock":
        (message["time_ns"],) = _CLOCK.unpack(body)
    elif name == "card":
        message["card"] = _decode_card(body)
    elif name == "transfer":
        if not body or body[0] >= len(body) or len(body) > NOTE_BYTES_MAX:
            raise MalformedFrame(f"the peer sent an invalid request for a transfer, of {len(body)} bytes")
        end = 1 + body[0]
        message |= {"target": body[1:end].decode(), "command": body[end:]}
    elif name == "report":
        message["report"] = _decode_report(body)
    elif name == "note":
        if len(body) > NOTE_BYTES_MAX:
            raise MalformedFrame(f"the peer sent a broadcast of {len(body)} bytes; the limit is {NOTE_BYTES_MAX}")
        message["data"] = body
    elif name in ("ping", "snapshotting"):
        if body:
            raise MalformedFrame(f"the peer sent a {name} with {len(body)} bytes; it must be empty")
    elif name == "install_begin":
        size, digest = _INSTALL.unpack_from(body)
        header = body[_INSTALL.size :]
        _bounded(size)
        if len(header) > INSTALL_HEADER_BYTES_MAX:
            raise MalformedFrame(f"the snapshot header is too large: {len(header)} bytes")
        message |= {"size": size, "digest": digest, "header": header}
    elif name == "install_chunk":
        number, offset = _CHUNK.unpack_from(body)
        data = body[_CHUNK.size :]
        _bounded(number, offset)
        if not 0 < len(data) <= INSTALL_CHUNK_BYTES_MAX:
            raise MalformedFrame(f"invalid snapshot chunk size: {len(data)} bytes")
        message |= {"number": number, "offset": offset, "data": data}
    elif name == "install_ack":
        number, offset, verdict = _INSTALL_ACK.unpack_from(body)
        reason = body[_INSTALL_ACK.size :]
        _bounded(number, offset)
        if verdict >= len(INSTALL_VERDICTS) or len(reason) > INSTALL_REASON_BYTES_MAX:
            raise MalformedFrame(f"invalid snapshot response: verdict {verdict} with a reason of {len(reason)} bytes")
        message |= {"number": number, "offset": offset, "verdict": INSTALL_VERDICTS[verdict]}
        message["reason"] = reason.decode()
    else:
        raise UnknownKind(f"the frame has the unknown kind {kind}")
    return Frame(term, sequence, message)


def _decode_card(body: bytes) -> PeerInfo:
    try:
        return peer_admission.decode_peer_info(body, None, protocols.EXTENSIBLE)
    except ValueError as error:
        raise MalformedFrame(str(error)) from error


def _decode_report(body: bytes) -> Report:
    if len(body) > REPORT_BYTES_MAX:
        raise MalformedFrame(f"the peer sent a report of {len(body)} bytes; the limit is {REPORT_BYTES_MAX}")
    try:
        return msgspec.msgpack.decode(body, type=Report)
    except (msgspec.DecodeError, RecursionError) as error:
        raise MalformedFrame(f"the peer's report cannot be read: {error}") from error


def _encode_append(message: Message) -> bytes:
    # P2, P16: PySyncObj's own snapshot and partial-entry messages have no encoding here.
    if message.get("prevLogIdx") is None or "transmission" in message or "serialized" in message:
        raise ValueError(f"append_entries with {sorted(message)}: snapshots and partial entries are not supported")
    entries = message["entries"]
    parts = [_APPEND.pack(message["commit_index"], message["prevLogIdx"], message["prevLogTerm"], len(entries))]
    for command, _, term in entries:
        parts.append(_ENTRY.pack(term, len(command)))
        parts.append(command)
    return b"".join(parts)


def _decode_append(body: bytes, term: int, message: Message) -> None:
    commit_index, index, previous_term, count = _APPEND.unpack_from(body)
    _bounded(commit_index, index, previous_term)
    if index < 1 or previous_term > term:
        raise MalformedFrame(f"invalid AppendEntries of term {term}: it follows entry {index} of term {previous_term}")
    message |= {"term": term, "commit_index": commit_index, "prevLogIdx": index, "prevLogTerm": previous_term}
    offset, entries = _APPEND.size, []
    for _ in range(count):
        entry_term, length = _ENTRY.unpack_from(body, offset)
        if not previous_term <= entry_term <= term:
            raise MalformedFrame(
                f"AppendEntries contains an entry of term {entry_term}, which is not between terms {previous_term} "
                f"and {term}"
            )
        previous_term = entry_term
        offset += _ENTRY.size
        command = body[offset : offset + length]
        if len(command) != length:
            raise MalformedFrame("the AppendEntries message is truncated: it ends inside an entry")
        entry.verify(command)
        offset += length
        index += 1
        entries.append((command, index, entry_term))
    if offset != len(body):
        raise MalformedFrame(f"the frame has {len(body) - offset} extra bytes after the last entry")
    message["entries"] = entries


def _bounded(*numbers: int) -> None:
    for number in numbers:
        if number >= _LIMIT:
            raise MalformedFrame(f"a frame contains the number {number}, which is out of range")


def encode_hello(hello: Hello) -> bytes:
    texts = [name.encode() for name in (hello.cluster, hello.sender, hello.receiver)]
    reported = (hello.card, hello.refusal)
    texts += [b"" if value is None else peer_admission.encode(value, hello.protocol) for value in reported]
    head = _HELLO.pack(HELLO_MAGIC, hello.protocol, hello.incarnation, hello.link, *map(len, texts))
    return head + b"".join(texts)


def hello_names_bytes(head: bytes, agreed: int = protocols.OLDEST) -> int:
    """Given the fixed-size header of a handshake message, return how many more bytes to read. `agreed` is the
    negotiated protocol version.

    Raises MalformedFrame if the head is invalid.
    """
    magic, protocol, _, _, *lengths = _HELLO.unpack(head)
    if magic != HELLO_MAGIC:
        raise MalformedFrame(f"not a qaexchange node: {magic!r}")
    if not protocols.OLDEST <= protocol <= protocols.NEWEST:
        where = "here" if protocol > protocols.NEWEST else "there"
        spoken = f"{protocols.OLDEST} to {protocols.NEWEST}"
        raise OtherRelease(
            f"peer protocol {protocol}; this node speaks {spoken}",
            f"a later release of qaexchange is needed {where}: this node has {RELEASE}",
        )
    if protocol != agreed:
        raise MalformedFrame(f"the peer sent a hello of protocol {protocol} on a link of protocol {agreed}")
    if max(lengths) > peer_admission.TEXT_MAX:
        raise MalformedFrame(f"the peer's handshake message is too large: {sum(lengths)} bytes")
    return sum(lengths)


def decode_hello(head: bytes, rest: bytes) -> Hello:
    """Decode a handshake message whose header `head` was already checked by `hello_names_bytes`. Raises
    MalformedFrame.
    """
    _, protocol, incarnation, link, *lengths = _HELLO.unpack(head)
    texts, start = [], 0
    for length in lengths:
        texts.append(rest[start : start + length])
        start += length
    try:
        cluster, sender, receiver = (text.decode() for text in texts[:3])
        info = peer_admission.decode_peer_info(texts[3], sender, protocol) if texts[3] else None
        refusal = peer_admission.decode_rejection(texts[4], protocol) if texts[4] else None
    except ValueError as error:
        raise MalformedFrame(f"the peer's handshake message cannot be read: {error}") from error
    return Hello(cluster, sender, receiver, incarnation, link, info, refusal, protocol)
