"""The exchange as a deterministic state machine: no clock, no randomness, no float, no I/O. Rules: RULES.md.

`machine` (dispatch, digest) hands each command to the handlers of one module, which change `state`:

* orders: `trading` → `risk` (the checks, in their order) → `matching` on `book` (price-time priority; in auctions
  also by `owners`) → `clearing` (what an order reserves, what a fill does) → `positions`, `ledger`; `auction`,
  `triggers` on `conditionals`
* time: `timers` says what is due and when: `sessions` on `calendar`, `settlement` on `mark_to_market`, `monitor` (risk
  levels), `liquidation` on `closing_plan`, `presence` (clients that are gone), `debts` and `debtors` (their orders)
* office: `administration` (users), `accounts`, `former` (closed ones), `listing` (instruments), `announcements`
* what all users share, and who may have how much of it: `shares`; of the time of a node: `work`, `askers`
* what is corrected: `rules` (by level), `upgrading` (the next level), `shapes` (what snapshots have at each)
* vocabulary: `commands`, `events`, `rejects`, `types`, `codec`; `requests` is at-most-once, within `forgetting`;
  `queries` computes what people ask for; `invariants` is executable; `snapshot` on `sections`, `layouts`, `frames`
  keeps the whole state
"""
