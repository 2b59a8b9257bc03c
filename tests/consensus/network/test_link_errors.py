"""The advice that goes with a failed connection."""

import ssl

import pytest
import trio

from consensus.network.link_errors import explain, explain_member


@pytest.mark.parametrize("error", [trio.TooSlowError(), ConnectionResetError()])
def test_only_an_unknown_caller_should_be_blocked(error):
    assert "block it" in str(explain(error, 2))
    assert str(explain_member(error, 2)) == str(explain(error, 2)).partition("; if it is not a member")[0]


def test_a_peer_that_closes_during_the_handshake_has_sent_no_invalid_data():
    closed = ssl.SSLZeroReturnError(ssl.SSL_ERROR_ZERO_RETURN, "TLS/SSL connection has been closed (EOF)")
    assert str(explain(closed, 2)).startswith("it disconnected during the handshake")
