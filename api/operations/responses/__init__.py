"""Converts the exchange's state to the JSON objects of the API.

`objects` covers accounts, orders, trades and instruments; `book` order books; `admin` the objects for administrators;
`trade_corrections` cancelled trades and corrected settlements; and `qifi` the QIFI account document. `fields` has the
part of `objects` that runs for every order.
"""
