"""Authentication and authorization. `principal` is the only source of a caller's identity.

* Credentials: `passwords`, `tokens`, `api_keys`. The steps of a login are in `api.services`.
* Authorization: `permissions`.
* User names and email: `names`, `normalization`, `lookalikes`, `email_addresses`.
* Abuse protection: `hash_queue`, `attempt_limits`, `unknown_users`, `common_passwords`.
* Client addresses: `client_address`, `forwarded`.
* Node secrets: `node_keys`, `node_tokens`, `seals`.
"""
