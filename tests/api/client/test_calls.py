"""Leader discovery, retries and errors of REST calls, tested without a network."""

from __future__ import annotations

from decimal import Decimal

import msgspec
import pytest

from api.base.errors import CATALOGUE
from qaexchange import errors
from qaexchange.models import Modify, NewOrder
from qaexchange.paging import Iterators
from tests.api.client.flow_harness import (
    BROKEN,
    FULL_ORDER,
    ORDER,
    REFUSED,
    A,
    B,
    C,
    FlowHarness,
    Reply,
    failure,
    not_leader,
    success,
)

ORDER_OF_ONE = NewOrder("ACC_00000001", "SHFE.cu2701", "BUY", "OPEN", 1, Decimal("70000.5"))


def test_an_order_has_an_exact_price_and_a_generated_id():
    harness = FlowHarness()
    sent = harness.start(harness.calls.submit(ORDER_OF_ONE))
    assert (sent.method, sent.url) == ("POST", f"{A}/api/order/submit")
    assert b'"price":70000.5' in sent.body and b'"client_order_id":"id-1"' in sent.body
    assert sent.headers["authorization"] == "Bearer token-1"
    result = harness.result(success(ORDER | {"average_price": 70000.1}))
    assert result.receipt.log_index == 7
    assert result.average_price == Decimal("70000.1")


def test_an_order_keeps_the_callers_id():
    harness = FlowHarness()
    order = msgspec.structs.replace(ORDER_OF_ONE, client_order_id="mine")
    assert b'"client_order_id":"mine"' in harness.start(harness.calls.submit(order)).body
    assert harness.ids == 0


def test_a_redirect_resends_the_same_bytes_to_the_leader():
    harness = FlowHarness()
    first = harness.start(harness.calls.submit(ORDER_OF_ONE))
    second = harness.give(not_leader(C))
    assert second.url == f"{C}/api/order/submit"
    assert second.body == first.body
    harness.result(success(ORDER))
    assert harness.route.current == C


def test_the_location_header_can_name_an_unconfigured_leader():
    harness = FlowHarness()
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    reply = Reply(421, {"location": "http://d:4/api/order/submit"}, b"misdirected")
    assert harness.give(reply).url == "http://d:4/api/order/submit"


def test_without_a_known_leader_the_next_node_is_tried():
    harness = FlowHarness()
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    assert harness.give(not_leader(None)).url.startswith(B)
    assert 0 < sum(harness.pauses) <= 0.2


def test_a_refused_connection_tries_the_next_node_at_once():
    harness = FlowHarness()
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    assert harness.give(REFUSED).url.startswith(B)
    assert harness.give(REFUSED).url.startswith(C)
    assert sum(harness.pauses) == 0
    assert harness.give(REFUSED).url.startswith(A)
    assert sum(harness.pauses) > 0


def test_a_redirect_loop_backs_off():
    harness = FlowHarness((A, B))
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    for _ in range(20):
        harness.give(not_leader(B))
        harness.give(not_leader(A))
    assert sum(harness.pauses) > 1
    assert max(harness.pauses) <= 0.2


def test_unreachable_nodes_raise_unavailable_at_the_deadline():
    harness = FlowHarness(timeout_s=3)
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    with pytest.raises(errors.Unavailable, match="refused"):
        while True:
            harness.give(REFUSED)
    assert 2.5 < harness.time.now < 3.5


def test_a_lost_response_is_retried_with_the_same_id():
    harness = FlowHarness()
    first = harness.start(harness.calls.submit(ORDER_OF_ONE))
    second = harness.give(BROKEN)
    assert second.body == first.body
    assert harness.result(success(ORDER | {"repeated": True})).repeated


def test_a_lost_response_at_the_deadline_raises_outcome_unknown():
    harness = FlowHarness(timeout_s=1)
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    harness.give(BROKEN)
    with pytest.raises(errors.OutcomeUnknown, match="id-1"):
        while True:
            harness.give(REFUSED)


def test_an_unknown_outcome_is_retried_with_the_same_id():
    harness = FlowHarness()
    first = harness.start(harness.calls.submit(ORDER_OF_ONE))
    assert harness.give(failure(503, 7003, outcome="unknown", retry="same_id")).body == first.body


def test_an_unanswered_read_raises_unavailable():
    harness = FlowHarness(timeout_s=1)
    harness.start(harness.calls.order("O0000000001"))
    with pytest.raises(errors.Unavailable):
        while True:
            harness.give(BROKEN)


def test_no_quorum_is_retried_on_other_nodes_until_the_deadline():
    harness = FlowHarness(timeout_s=2)
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    with pytest.raises(errors.Unavailable, match=f"{A}: message 7002.*{B}: refused") as caught:
        while True:
            harness.give(failure(503, 7002, retry="after_ms", retry_after_ms=500))
            harness.give(REFUSED)
            harness.give(REFUSED)
    assert caught.value.code == 7002
    assert max(harness.pauses) <= 0.2


def test_a_rejected_write_is_not_retried_just_before_the_deadline():
    harness = FlowHarness(timeout_s=1.0)
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    harness.time.now = 0.95
    with pytest.raises(errors.Unavailable, match="7002"):  # a timeout would make the outcome unknown
        harness.give(failure(503, 7002, retry="after_ms", retry_after_ms=10))


def test_an_overloaded_leader_is_retried_not_abandoned():
    harness = FlowHarness()
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    assert harness.give(failure(503, 7004, retry="after_ms", retry_after_ms=700)).url.startswith(A)
    assert sum(harness.pauses) >= 0.7


def test_a_long_retry_after_slows_the_retries():
    harness = FlowHarness()
    harness.start(harness.calls.login("alice", "secret"))
    harness.give(failure(503, 7004, retry="after_ms", retry_after_ms=20_000))
    assert 1.25 <= sum(harness.pauses) <= 2.5  # at most a quarter of the 10 s timeout


def test_a_rejection_is_final_and_names_the_code_and_request():
    harness = FlowHarness()
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    with pytest.raises(errors.Rejected, match="1001 E1001: message 1001") as caught:
        harness.give(failure(422, 1001))
    assert (caught.value.code, caught.value.sent_id) == (1001, "id-1")
    assert "[submit ACC_00000001 SHFE.cu2701 id=id-1]" in str(caught.value)
    assert caught.value.request_id == "r1"


def test_each_error_code_has_the_same_class_on_rest_and_the_socket():
    for entry in CATALOGUE:
        body = errors.ErrorBody(entry.code, entry.name, entry.message)
        by_status = type(errors.from_body(body, asked="", status=entry.status))
        by_code = type(errors.from_body(body, asked=""))
        assert by_status is by_code, entry


@pytest.mark.parametrize(
    ("status", "code", "kind"),
    [(400, 9003, errors.BadRequest), (403, 9006, errors.Forbidden), (404, 1006, errors.NotFound)],
)
def test_non_business_errors_have_their_own_classes(status, code, kind):
    harness = FlowHarness()
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    with pytest.raises(kind):
        harness.give(failure(status, code))


def test_an_expired_token_triggers_one_new_login():
    harness = FlowHarness()
    harness.start(harness.calls.login("alice", "secret"))
    harness.result(success({"user_id": "U1", "token": "token-2"}))
    assert harness.start(harness.calls.me()).headers["authorization"] == "Bearer token-2"
    login = harness.give(failure(401, 9002))
    assert login.url.endswith("/api/auth/login") and b"secret" in login.body
    again = harness.give(success({"user_id": "U1", "token": "token-3"}))
    assert again.headers["authorization"] == "Bearer token-3"
    with pytest.raises(errors.Unauthenticated):
        harness.give(failure(401, 9002))


def test_a_wrong_password_is_not_retried():
    harness = FlowHarness()
    harness.start(harness.calls.login("alice", "wrong"))
    with pytest.raises(errors.Unauthenticated) as caught:
        harness.give(failure(401, 9001))
    assert "wrong" not in str(caught.value)


def test_no_automatic_login_after_logout():
    harness = FlowHarness()
    harness.start(harness.calls.login("alice", "secret"))
    harness.result(success({"user_id": "U1", "token": "token-2"}))
    harness.start(harness.calls.logout())
    harness.result(success(None))
    harness.start(harness.calls.me())
    with pytest.raises(errors.Unauthenticated):
        harness.give(failure(401, 9002))


def test_a_rate_limit_is_waited_out_within_the_deadline():
    harness = FlowHarness()
    harness.start(harness.calls.login("alice", "secret"))
    harness.give(failure(429, 9004, headers={"retry-after": "3"}))
    assert harness.pauses == [3.0]


def test_a_rate_limit_beyond_the_deadline_raises_with_the_wait():
    harness = FlowHarness(timeout_s=2)
    harness.start(harness.calls.login("alice", "secret"))
    with pytest.raises(errors.RateLimited) as caught:
        harness.give(failure(429, 9004, headers={"retry-after": "3"}))
    assert caught.value.retry_after_s == 3


def without_request_id(harness: FlowHarness) -> None:
    """Answer that the user's quota of ids is full, so that the client drops the id that it generated."""
    assert b"request_id" not in harness.give(failure(422, errors.REQUEST_MEMORY_FULL)).body


def test_a_lost_cancel_without_an_id_is_resolved_by_querying_the_order():
    harness = FlowHarness()
    harness.start(harness.calls.cancel("ACC_00000001", "O0000000001"))
    without_request_id(harness)
    harness.give(BROKEN)
    asked = harness.give(failure(422, 3002))
    assert asked.url.endswith("/api/order/O0000000001")
    cancelled = FULL_ORDER | {"status": "Cancelled", "qifi_status": "FINISHED", "cancel_reason": "BY_CLIENT"}
    result = harness.result(success(cancelled))
    assert result.status == "Cancelled" and result.repeated


def test_a_lost_cancel_of_a_filled_order_is_still_rejected():
    harness = FlowHarness()
    harness.start(harness.calls.cancel("ACC_00000001", "O0000000001"))
    without_request_id(harness)
    harness.give(BROKEN)
    harness.give(failure(422, 3002))
    with pytest.raises(errors.Rejected):
        harness.give(success(FULL_ORDER | {"status": "Filled", "qifi_status": "FINISHED"}))


def test_a_cancel_rejected_on_the_first_attempt_is_final():
    harness = FlowHarness()
    harness.start(harness.calls.cancel("ACC_00000001", "O0000000001"))
    with pytest.raises(errors.Rejected):
        harness.give(failure(422, 3002))


def test_a_lost_modification_without_an_id_succeeds_if_the_order_has_the_new_terms():
    harness = FlowHarness()
    sent = harness.start(harness.calls.modify(Modify("ACC_00000001", "O0000000001", price=Decimal(70000))))
    assert sent.method == "PUT" and b"volume" not in sent.body
    without_request_id(harness)
    harness.give(BROKEN)
    harness.give(failure(422, 3003))
    assert harness.result(success(FULL_ORDER)).status == "Accepted"


@pytest.mark.parametrize(
    ("call", "status", "code"),
    [
        (lambda calls: calls.cancel("ACC_00000001", "O0000000001"), 422, 3002),
        (lambda calls: calls.modify(Modify("ACC_00000001", "O0000000001", price=70_000)), 422, 3003),
        (lambda calls: calls.modify(Modify("ACC_00000001", "O0000000001", price=70_000, request_id="m")), 422, 3003),
        (lambda calls: calls.register("alice", "secret"), 409, 2008),
    ],
)
def test_the_rejection_of_a_retry_with_an_id_is_final(call, status, code):
    harness = FlowHarness()
    harness.start(call(harness.calls))
    harness.give(BROKEN)
    with pytest.raises(errors.ClientError) as caught:
        harness.give(failure(status, code))
    assert caught.value.code == code


def test_a_full_quota_of_ids_shows_that_the_lost_attempt_did_nothing():
    harness = FlowHarness()
    harness.start(harness.calls.modify(Modify("ACC_00000001", "O0000000001", price=70_000)))
    harness.give(BROKEN)
    assert b"request_id" not in harness.give(failure(422, errors.REQUEST_MEMORY_FULL)).body
    with pytest.raises(errors.Rejected):
        harness.give(failure(422, 3003))


TOO_LATE = {"success": False, "error": {"code": 3002, "outcome": "not_executed", "retry": "no"}}
UNSURE = {"success": False, "error": {"code": errors.NO_QUORUM, "outcome": "unknown", "retry": "same_id"}}


def test_a_batch_of_cancels_with_an_id_is_resent_and_never_guessed():
    harness = FlowHarness()
    sent = harness.start(harness.calls.cancel_many("ACC_00000001", ["O1", "O2"], request_id="both"))
    harness.give(BROKEN)
    assert harness.give(success({"results": [TOO_LATE, UNSURE]})).body == sent.body
    done = {"success": True, "data": {"order_id": "O2", "status": "Cancelled"}}
    first, second = harness.result(success({"results": [TOO_LATE, done]}))
    assert isinstance(first, errors.Rejected) and second.status == "Cancelled"


def test_an_unsure_cancel_in_a_batch_without_an_id_is_resolved_by_querying_the_order():
    harness = FlowHarness()
    harness.start(harness.calls.cancel_many("ACC_00000001", ["O0000000001"]))
    assert harness.give(success({"results": [UNSURE]})).url.endswith("/api/order/cancel")
    harness.give(failure(422, 3002))
    (result,) = harness.result(success(FULL_ORDER | {"status": "Cancelled"}))
    assert result.status == "Cancelled"


def test_a_lost_password_change_succeeds_if_the_new_password_works():
    harness = FlowHarness()
    harness.start(
        harness.calls.login(
            "alice",
            "old",
        )
    )
    harness.result(success({"user_id": "U1", "token": "token-2"}))
    harness.start(harness.calls.change_password("old", "new"))
    harness.give(BROKEN)
    assert b'"old"' in harness.give(failure(401, 9002)).body  # the lost attempt revoked the token
    again = harness.give(failure(401, 9001))
    assert again.url.endswith("/api/auth/login") and b'"new"' in again.body
    harness.result(success({"user_id": "U1", "token": "token-3"}))
    assert harness.session.token == "token-3"


def test_already_done_counts_as_success_only_after_a_lost_attempt():
    harness = FlowHarness()
    harness.start(harness.calls.close_account("ACC_00000001"))
    with pytest.raises(errors.Rejected):
        harness.give(failure(422, errors.ACCOUNT_CLOSED))
    harness.start(harness.calls.close_account("ACC_00000001"))
    harness.give(BROKEN)
    assert harness.result(failure(422, errors.ACCOUNT_CLOSED)) is None


def test_omitted_arguments_are_not_sent():
    harness = FlowHarness()
    sent = harness.start(harness.calls.deposit_for("ACC_00000001", Decimal("10.5"), remark="gift"))
    assert (sent.method, sent.url) == ("POST", f"{A}/admin/deposit")
    assert sent.body == b'{"account_id":"ACC_00000001","amount":10.5,"remark":"gift","request_id":"id-1"}'
    sent = harness.start(harness.calls.orders("ACC_00000001", alive=True))
    assert sent.url == f"{A}/api/order/account/ACC_00000001?alive=true&page=1&page_size=50" and sent.body is None


def test_a_history_query_may_use_the_whole_timeout():
    harness = FlowHarness(timeout_s=20)
    assert harness.start(harness.calls.sql("SELECT 1")).timeout_s == 20
    assert harness.start(harness.calls.me()).timeout_s == 2.5


def test_a_taken_name_is_a_conflict():
    harness = FlowHarness()
    harness.start(harness.calls.register("alice", "secret"))
    with pytest.raises(errors.Conflict):
        harness.give(failure(409, 2008))


def test_a_foreign_response_body_is_a_protocol_error():
    harness = FlowHarness()
    harness.start(harness.calls.me())
    with pytest.raises(errors.ProtocolError, match="HTTP 200"):
        harness.give(Reply(200, {}, b"<html>"))


def test_a_gateway_error_makes_the_outcome_unknown():
    harness = FlowHarness(timeout_s=1)
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    with pytest.raises(errors.OutcomeUnknown):
        while True:
            harness.give(Reply(502, {}, b"<html>bad gateway</html>"))


def test_a_shape_mismatch_names_the_field():
    harness = FlowHarness()
    harness.start(harness.calls.order("O0000000001"))
    with pytest.raises(errors.ProtocolError, match=r"\$\.volume"):
        harness.give(success(FULL_ORDER | {"volume": "one"}))


def test_an_internal_error_retries_writes_but_not_reads():
    harness = FlowHarness()
    harness.start(harness.calls.me())
    with pytest.raises(errors.ServerError):
        harness.give(failure(500, 5000, outcome="unknown", retry="same_id"))
    first = harness.start(harness.calls.submit(ORDER_OF_ONE))
    assert harness.give(failure(500, 5000, outcome="unknown", retry="same_id")).body == first.body


def row(index, code=0, **error):
    if not code:
        return {"index": index, "success": True, "data": ORDER, "error": None, "receipt": {"log_index": 3, "ts_ns": 1}}
    body = {"code": code, "name": "", "message": "m", "message_zh": "", "outcome": "not_executed", "retry": "no"}
    return {"index": index, "success": False, "data": None, "error": body | error, "receipt": None}


def test_a_batch_retries_only_unresolved_orders():
    harness = FlowHarness()
    sent = harness.start(harness.calls.submit_many([ORDER_OF_ONE] * 3))
    assert sent.url.endswith("/api/order/batch") and sent.body.count(b"ACC_00000001") == 1
    again = harness.give(success({"results": [row(0), row(1, 7003, outcome="unknown", retry="same_id"), row(2, 1001)]}))
    assert again.body.count(b"client_order_id") == 1 and b'"id-2"' in again.body
    first, second, third = harness.result(success({"results": [row(0)]}))
    assert first.receipt.log_index == second.receipt.log_index == 3
    assert isinstance(third, errors.Rejected) and third.sent_id == "id-3"


def test_a_batch_reports_the_orders_unresolved_at_the_deadline():
    harness = FlowHarness(timeout_s=1)
    harness.start(harness.calls.submit_many([ORDER_OF_ONE]))
    answer = success({"results": [row(0, 7003, outcome="unknown", retry="same_id")]})
    with pytest.raises(StopIteration) as ended:
        while True:
            harness.time.now += 0.3
            harness.give(answer)
    (result,) = ended.value.value
    assert isinstance(result, errors.OutcomeUnknown) and result.sent_id == "id-1"


def test_a_failed_batch_retry_keeps_earlier_results():
    harness = FlowHarness(timeout_s=1)
    harness.start(harness.calls.submit_many([ORDER_OF_ONE] * 2))
    harness.give(success({"results": [row(0), row(1, 7003, outcome="unknown", retry="same_id")]}))
    first, second = harness.result(failure(401, 9002))
    assert first.order_id == ORDER["order_id"]
    assert isinstance(second, errors.OutcomeUnknown) and second.sent_id == "id-2"


def test_an_unknown_batch_order_stays_unknown_until_a_final_result():
    harness = FlowHarness(timeout_s=1)
    harness.start(harness.calls.submit_many([ORDER_OF_ONE] * 2))
    harness.give(success({"results": [row(n, 7003, outcome="unknown", retry="same_id") for n in range(2)]}))
    harness.time.now += 2
    overloaded, rejected = harness.result(success({"results": [row(0, 7004, retry="after_ms"), row(1, 1001)]}))
    assert isinstance(overloaded, errors.OutcomeUnknown)
    assert isinstance(rejected, errors.Rejected)


def test_a_busy_node_says_nothing_about_a_batch_whose_response_was_lost():
    busy = success({"results": [row(0, 7004, retry="after_ms")]})
    orders = FlowHarness(timeout_s=1)
    orders.start(orders.calls.submit_many([ORDER_OF_ONE]))
    orders.give(BROKEN)
    cancels = FlowHarness(timeout_s=1)
    cancels.start(cancels.calls.cancel_many("ACC_00000001", ["O1"], request_id="one"))
    cancels.give(busy)
    cancels.give(BROKEN)
    for harness in (orders, cancels):
        harness.time.now += 2
        (result,) = harness.result(busy)
        assert result.may_have_run


@pytest.mark.parametrize("is_first_lost", [False, True])
def test_an_errors_text_says_if_the_order_may_have_run(is_first_lost):
    harness = FlowHarness()
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    if is_first_lost:
        harness.give(BROKEN)
    with pytest.raises(errors.Forbidden) as failed:
        harness.give(failure(403, 9006))
    assert ("may have been executed" in str(failed.value)) == is_first_lost


@pytest.mark.parametrize("outcome", ["not_executed", "unknown"])
def test_a_limit_on_a_requests_second_step_does_not_deny_its_first(outcome):
    harness = FlowHarness(timeout_s=1)
    harness.start(harness.calls.open_account("second", init_cash=500))
    with pytest.raises(errors.ClientError) as failed:
        retry = "same_id" if outcome == "unknown" else "after_ms"
        harness.give(failure(429, 3010, outcome=outcome, retry=retry, retry_after_ms=5_000))
    assert failed.value.may_have_run == (outcome == "unknown")


def test_a_failed_part_of_a_long_list_of_cancels_keeps_the_earlier_results():
    harness = FlowHarness()
    harness.start(harness.calls.cancel_many("ACC_00000001", [f"O{number}" for number in range(1001)]))
    harness.give(success({"results": [row(index) for index in range(1000)]}))
    *cancelled, last = harness.result(failure(403, 9006))
    assert len(cancelled) == 1000 and not any(isinstance(result, Exception) for result in cancelled)
    assert isinstance(last, errors.Forbidden) and not last.may_have_run


@pytest.mark.parametrize("is_resent", [False, True])
def test_an_unreadable_result_of_a_cancel_keeps_the_earlier_results(is_resent):
    harness = FlowHarness()
    harness.start(harness.calls.cancel_many("ACC_00000001", ["O1", "O2"], request_id="both"))
    done = {"success": True, "data": {"order_id": "O1", "status": "Cancelled"}}
    if is_resent:
        harness.give(success({"results": [done, row(1, 7004, retry="after_ms")]}))
        unreadable = {"results": 7}
    else:
        unreadable = {"results": [done, {"success": True, "data": 7}]}
    first, second = harness.result(success(unreadable))
    assert first.status == "Cancelled" and second.may_have_run


@pytest.mark.parametrize("reply", [Reply(500, {}, b"<h1>Proxy error</h1>"), success({"order_id": 7})])
def test_an_unreadable_response_does_not_deny_an_order(reply):
    harness = FlowHarness()
    harness.start(harness.calls.submit(ORDER_OF_ONE))
    with pytest.raises(errors.ProtocolError) as failed:
        harness.give(reply)
    assert failed.value.may_have_run


def test_a_split_batch_keeps_its_order_and_mixed_accounts_are_rejected():
    harness = FlowHarness()
    harness.start(harness.calls.submit_many([ORDER_OF_ONE] * 1001))
    harness.give(success({"results": [row(n) for n in range(1000)]}))
    assert len(harness.result(success({"results": [row(0)]}))) == 1001
    foreign = msgspec.structs.replace(ORDER_OF_ONE, account_id="ACC_00000002")
    with pytest.raises(ValueError, match="ACC_00000001, ACC_00000002"):
        harness.start(harness.calls.submit_many([ORDER_OF_ONE, foreign]))


def test_ids_in_paths_are_escaped():
    harness = FlowHarness()
    assert harness.start(harness.calls.order("a/../b")).url.endswith("/api/order/a%2F..%2Fb")


@pytest.mark.parametrize(("urls", "timeout_s"), [(("http://a:1", "http://b:2"), 10), (("http://a:1",), 5)])
def test_a_read_of_the_history_gets_the_whole_timeout_if_another_node_can_name_the_leader(urls, timeout_s):
    harness = FlowHarness(urls)
    calls = harness.calls
    page = Iterators().iter_trades("ACC_00000001")._page(calls.caller(), "")
    for flow in (page, calls.equity_curve("ACC_00000001"), calls.transactions("ACC_00000001")):
        assert harness.start(flow).timeout_s == timeout_s
    assert harness.start(calls.account("ACC_00000001")).timeout_s == 2.5


def test_an_iterator_waits_for_a_complete_history():
    harness = FlowHarness()
    items = Iterators().iter_orders("ACC_00000001")
    complete = success({"orders": [FULL_ORDER]})
    partial = Reply(200, {"x-gaps": "[[1,9]]"}, success({"orders": []}).body)
    sent = harness.start(items._page(harness.calls.caller(), "7"))
    assert harness.give(partial).url == sent.url
    assert len(harness.result(complete).items) == 1
    harness.start(items._page(harness.calls.caller(), "7"))
    with pytest.raises(errors.Unavailable, match="allow_gaps"):
        for _ in range(100):
            harness.give(partial)
