"""Decides who may do what, and how often.

`tls` secures a connection, `identity` authenticates and authorizes its caller, `limits` protects the node from
overload, and `audit` records who did what.
"""
