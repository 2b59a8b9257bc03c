"""The subjects (OpenAPI tags) under which `/docs` lists the operations. Daily tasks come first."""

from __future__ import annotations

from typing import Final, NamedTuple

from api.rest.route import Route


class Subject(NamedTuple):
    name: str
    description: str
    prefixes: tuple[str, ...]  # of its paths; the longest one of all subjects that fits a path wins


SUBJECTS: Final = (
    Subject("login", "Log in, and manage your password, sessions, API keys and second factor.", ("/api/auth",)),
    Subject(
        "products",
        "Change or suspend all months of a product at once, including those listed later.",
        ("/admin/products",),
    ),
    Subject("instruments", "List, change, suspend and delist single contracts.", ("/admin/instrument",)),
    Subject("risk", "Watch margins, set limits and thresholds, and liquidate accounts.", ("/admin/risk",)),
    Subject(
        "account administration",
        "Inspect, freeze, fund and close any user's accounts.",
        ("/admin/accounts", "/admin/deposit", "/admin/withdraw", "/admin/transactions"),
    ),
    Subject("settlement", "Preview and settle a trading day, and set its prices.", ("/admin/settlement",)),
    Subject(
        "users",
        "Create and freeze users, set their roles, and help those who cannot log in.",
        ("/admin/users", "/admin/names", "/admin/import", "/admin/password-recovery"),
    ),
    Subject("audit", "See who did what.", ("/admin/audit", "/admin/log")),
    Subject("accounts", "Your own accounts: funds, fees and statements.", ("/api/account", "/api/user", "/api/limits")),
    Subject("orders", "Place, modify, cancel and list orders.", ("/api/order",)),
    Subject(
        "conditional orders",
        "Orders that wait for a price, and stop losses with take profits.",
        ("/api/order/conditional", "/api/order/bracket"),
    ),
    Subject("positions and trades", "What an account holds and has traded.", ("/api/position", "/api/trades")),
    Subject("market", "Contracts, order books, trades and bars.", ("/api/market",)),
    Subject("history and queries", "Query and export the history, and get statistics.", ("/api/data",)),
    Subject("announcements", "Read and publish notices.", ("/api/announcements", "/admin/announcements")),
    Subject("contests", "Run classes and contests, and read their leaderboards.", ("/api/contests", "/admin/contests")),
    Subject(
        "trading hours",
        "Calendars, holidays and the current phase.",
        ("/admin/session", "/admin/calendar", "/admin/holidays"),
    ),
    Subject("corrections", "Undo mistakes. Each request has a dry run.", ("/admin/corrections",)),
    Subject("market oversight", "The orders and trades of all users.", ("/admin/market",)),
    Subject(
        "price sources",
        "Generate a market, play a recording, follow live prices or import past ones.",
        ("/admin/generator", "/admin/playback", "/admin/recordings", "/admin/live", "/admin/market/history"),
    ),
    Subject("monitoring", "Reports on capital, books, storage and speed.", ("/admin/monitoring", "/metrics")),
    Subject("cluster", "Members, leadership, backups and upgrades.", ("/api/cluster", "/admin/cluster")),
    Subject(
        "this node",
        "Health checks, the clock and the error codes.",
        ("/livez", "/readyz", "/health", "/api/time", "/api/errors"),
    ),
    Subject(
        "other protocols",
        "What FIX, CTP and TqSdk need over HTTP.",
        ("/admin/fix-sessions", "/api/ctp", "/auth/realms", "/t/md"),
    ),
    Subject(
        "between nodes",
        "Only other nodes of the cluster may call these.",
        ("/admin/history", "/admin/recordings/read", "/admin/recordings/write"),
    ),
)
OTHER: Final = "other"  # a test keeps this empty


def subject_of(route: Route) -> str:
    prefixes = ((prefix, subject.name) for subject in SUBJECTS for prefix in subject.prefixes)
    fitting = [(len(prefix), name) for prefix, name in prefixes if route.path.startswith(prefix)]
    return max(fitting)[1] if fitting else OTHER
