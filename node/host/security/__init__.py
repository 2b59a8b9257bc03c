"""A node's secrets, certificates and identity on disk.

* `secrets`: shared token signing keys and the initial administrator; `token_key`: a node's own signing key
* `sealing`: the keys that encrypt users' two-factor secrets
* `certificates`: the cluster's CA and node certificates; `api_tls`, `client_tls`: TLS for the API and its clients
* `disk_identity`: detects a lost or swapped data directory
* `private_files`: atomic, owner-only file access
"""
