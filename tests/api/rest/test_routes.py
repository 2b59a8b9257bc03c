"""The served routes match the API contract."""

from __future__ import annotations

import re

from api import rest

SPECIFIED = """
POST /api/auth/register
POST /api/auth/login
POST /api/auth/logout
POST /api/auth/refresh
GET  /api/auth/me
POST /api/auth/password
POST /api/account/open
POST /api/account/deposit
POST /api/account/withdraw
POST /api/account/transfer
GET  /api/account/{}
GET  /api/account/{}/qifi
GET  /api/account/{}/equity-curve
GET  /api/account/{}/banks
GET  /api/account/{}/transfers
GET  /api/account/{}/transactions
GET  /api/account/{}/statement/{}
GET  /api/account/{}/statement/{}/text
GET  /api/account/{}/commission
GET  /api/account/{}/margin
GET  /api/user/{}/accounts
POST /api/order/submit
POST /api/order/cancel
POST /api/order/batch
POST /api/order/batch-cancel
POST /api/order/cancel-all
PUT  /api/order/modify/{}
GET  /api/order/{}
GET  /api/order/by-client-id/{}/{}
GET  /api/order/user/{}
GET  /api/order/account/{}
POST /api/order/bracket
POST /api/order/bracket/attach
POST /api/order/conditional
GET  /api/order/conditional/list
GET  /api/order/conditional/statistics
PUT  /api/order/conditional/{}
DELETE /api/order/conditional/{}
GET  /api/position/{}
GET  /api/position/account/{}
GET  /api/position/account/{}/lots
GET  /api/trades/user/{}
GET  /api/trades/account/{}
GET  /api/market/instruments
GET  /api/market/instrument/{}
GET  /api/market/orderbook/{}
GET  /api/market/tick/{}
GET  /api/market/trades/{}
GET  /api/market/kline/{}
GET  /api/market/auction/{}
GET  /api/market/quotes
GET  /api/data/changes
GET  /api/data/history/ticks
GET  /api/data/history/klines
GET  /api/data/statistics/trades
GET  /api/data/statistics/pnl
GET  /api/data/statistics/risk
GET  /api/data/statistics/rankings
GET  /api/data/analysis/position/{}
GET  /api/data/export
POST /api/data/query
GET  /api/announcements
GET  /api/announcements/{}
GET  /api/time
GET  /api/errors
GET  /admin/instruments
POST /admin/instrument/create
GET  /admin/instrument/{}
PUT  /admin/instrument/{}
DELETE /admin/instrument/{}
POST /admin/instrument/{}/status
POST /admin/settlement/set-price
POST /admin/settlement/batch-set-prices
POST /admin/settlement/remove-price
POST /admin/settlement/execute
GET  /admin/settlement/history
GET  /admin/settlement/result/{}
GET  /admin/risk/accounts
GET  /admin/risk/fund
PUT  /admin/risk/fund
POST /admin/risk/fund/cover
PUT  /admin/instrument/{}/price-band
GET  /admin/risk/liquidation
GET  /admin/risk/alerts
GET  /admin/risk/margin-summary
GET  /admin/risk/position-limits
PUT  /admin/risk/position-limits
POST /admin/risk/force-liquidate
GET  /admin/monitoring/storage
GET  /admin/monitoring/accounts
GET  /admin/monitoring/capital
GET  /admin/monitoring/performance
GET  /admin/monitoring/orderbooks
GET  /admin/monitoring/system
GET  /admin/market/trades
GET  /admin/market/orderbook/{}
GET  /admin/market/instruments/active
GET  /admin/market/statistics
GET  /admin/market/depth/{}
GET  /admin/market/orders
GET  /admin/users
POST /admin/users/{}/roles
POST /admin/users/{}/freeze
POST /admin/users/{}/unfreeze
POST /admin/users/{}/reset-password
GET  /admin/accounts
GET  /admin/accounts/{}
POST /admin/accounts/{}/freeze
POST /admin/accounts/{}/unfreeze
POST /admin/accounts/{}/close
POST /admin/deposit
POST /admin/withdraw
GET  /admin/transactions
GET  /admin/session
POST /admin/session/{}
POST /admin/calendar
GET  /admin/audit/logs
GET  /admin/audit/logs/{}
POST /admin/announcements
DELETE /admin/announcements/{}
GET  /livez
GET  /readyz
GET  /health
GET  /health/caught-up
GET  /metrics
GET  /api/cluster
GET  /api/cluster/elections
GET  /api/cluster/leader
POST /admin/cluster/transfer
POST /admin/cluster/members
POST /admin/cluster/snapshot
POST /admin/cluster/backup
POST /admin/cluster/log
GET  /admin/log/{}
GET  /openapi.json
GET  /asyncapi.json
GET  /docs
"""
# Routes beyond the contract: reads and settings that complement its routes.
OURS = {
    "GET /admin/market/halt", "POST /admin/market/halt", "POST /admin/market/resume",
    "POST /admin/market/open", "POST /admin/market/close",
    "GET /admin/fix-sessions", "POST /admin/fix-sessions",
    "GET /admin/products", "GET /admin/products/{}", "PUT /admin/products/{}",
    "POST /admin/products/{}/preview", "POST /admin/products/{}/status",
    "GET /", "GET /api/limits", "POST /api/data/export",
    "POST /admin/users/{}/lift-delays", "GET /api/auth/sessions", "DELETE /api/auth/sessions/{}",
    "GET /api/auth/keys", "POST /api/auth/keys", "DELETE /api/auth/keys/{}",
    "GET /admin/users/{}/keys", "DELETE /admin/users/{}/keys/{}", "POST /admin/users/{}/keys",
    "POST /admin/users/{}/stop", "POST /admin/users/{}/issued-keys/take-over", "DELETE /admin/users/{}/issued-keys",
    "GET /admin/users/{}/sessions", "DELETE /admin/users/{}/sessions/{}",
    "GET /api/auth/second-factor", "POST /api/auth/second-factor", "POST /api/auth/second-factor/confirm",
    "POST /api/auth/forgot", "POST /api/auth/reset", "PUT /api/auth/email",
    "POST /api/auth/second-factor/end", "POST /admin/users/{}/end-second-factor",
    "GET /admin/users/{}", "POST /admin/users", "DELETE /admin/users/{}", "PUT /admin/accounts/{}/limits",
    "GET /admin/risk/parameters", "PUT /admin/risk/parameters", "POST /admin/cluster/rules",
    *(f"POST /admin/corrections/{kind}" for kind in ("cancel", "cash", "relist", "liquidation")),
    "POST /admin/settlement/preview", "POST /admin/instrument/{}/preview", "POST /admin/risk/parameters/preview",
    "GET /api/market/playback", "POST /admin/recordings", "POST /admin/playback",
    "POST /admin/live", "POST /admin/live/stop", "GET /admin/names", "GET /admin/market/turnover",
    *(f"POST /admin/playback/{action}" for action in ("stop", "pause", "resume", "speed", "step")),
    "GET /admin/generator", "PUT /admin/generator/profile/{}", "DELETE /admin/generator/profile/{}",
    *(f"POST /admin/generator/{action}" for action in ("start", "stop", "scenario")),
    "POST /admin/corrections/bust", "POST /admin/corrections/settlement",
    "POST /admin/market/history/bars", "POST /admin/market/history/ticks", "POST /admin/market/history/remove",
    "GET /admin/market/history/imported/{}",
    "GET /api/contests", "GET /api/contests/{}", "GET /api/contests/{}/leaderboard", "POST /admin/contests",
    "PUT /admin/contests/{}", "DELETE /admin/contests/{}", "DELETE /admin/contests/{}/entrants/{}",
    *(f"GET /admin/contests/{{}}/{part}" for part in ("entrants", "pairs", "result", "totals")),
    "GET /api/contests/{}/totals", "POST /admin/contests/{}/finalize",
    *(f"POST /admin/contests/{{}}/entrants/{{}}/{part}" for part in ("disqualify", "reinstate")),
    *(f"POST /admin/contests/{{}}/{part}" for part in ("open", "pause", "finish", "reset", "entrants", "read-roster")),
    "POST /admin/contests/{}/import-entrants",
    *(f"POST /admin/import/{part}" for part in ("check", "users", "accounts")),
    "POST /api/order/read-table", "POST /admin/holidays/read-table",
    "POST /admin/holidays", "GET /admin/calendar", "GET /admin/settlement/prices", "GET /api/market/session",
    "POST /auth/realms/shinnytech/protocol/openid-connect/token", "GET /auth/realms/shinnytech/rest/get-grant/tq",
    "PUT /auth/realms/shinnytech/rest/update-grant-accounts/{}", "GET /t/md/symbols/latest.json",
    "PUT /auth/realms/shinnytech/rest/update-grant-accounts/{}/{}",
    "GET /api/ctp", "GET /api/ctp/libraries/{}/{}",
    "GET /t/md/holidays.json", "GET /t/md/main_contracts.json",
}  # fmt: skip


def test_the_routes_match_the_contract() -> None:
    specified = {" ".join(line.split()) for line in SPECIFIED.strip().splitlines()}
    served = {
        f"{route.method} {re.sub(r'<[a-z_]+>', '{}', route.path)}"
        for route in rest.ROUTES
        # skip node-to-node routes and page assets
        if not route.allow.nodes and not route.path.startswith(("/docs/", "/assets/"))
    }
    assert specified - served == set()
    assert served - specified == OURS
