"""The `/ws` protocol: ordered requests and replies, private events and market data. PROTOCOL.md documents it.

`endpoint` registers the protocol, `session` runs one connection, `dispatch` handles each message after authentication,
and `pipeline` executes the requests. `requests` and `messages` define the wire format, which `codec` and `reading`
implement. `subscriptions` and `channels` publish market data, and `public` serves it without a login. `throttle` and
`load_shedding` reject excess requests. `packing` and `packed_events` build the packed messages, and `json_events`
writes arrays of ordinary events.
"""
