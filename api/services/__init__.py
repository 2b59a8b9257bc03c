"""The objects that all connections of an API server share (`shared`), and the work that needs them.

* Logins: `logins`, `second_factor`, `password_reset`, `registration_quota`, `login_watch`, and `tickets` for TqSdk.
* FIX sessions: `fix_gateway` and `fix_client_ids`.
* Metrics: `metrics` declares the scalar ones, and `prometheus` serves `/metrics`.
"""
