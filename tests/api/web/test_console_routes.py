"""Each administrators' route is in the console, or the manual says where else to find it."""

import re
from pathlib import Path

from api import rest

ROOT = Path(__file__).parents[3]
SOURCES = [path for path in (ROOT / "api/web/src").rglob("*.ts*") if "types" not in path.parts]
PAGES = "\n".join(path.read_text("utf-8") for path in SOURCES)
MANUAL = "\n".join(path.read_text("utf-8") for path in (ROOT / "docs").glob("*.md"))

# The pages put these paths together. The value is the source text of the part that varies.
COMPOSED = {
    "POST /admin/users/<user_id>/roles": "send('roles')",
    "POST /admin/users/<user_id>/freeze": "change('freeze')",
    "POST /admin/users/<user_id>/unfreeze": "change('unfreeze')",
    "POST /admin/users/<user_id>/stop": "send('stop')",
    "POST /admin/users/<user_id>/lift-delays": "send('lift-delays')",
    "POST /admin/users/<user_id>/end-second-factor": "send('end-second-factor')",
    "GET /admin/users/<user_id>/sessions": "`${owner}/sessions`",
    "DELETE /admin/users/<user_id>/sessions/<session_id>": "`${owner}/sessions/${",
    "GET /admin/users/<user_id>/keys": "`${owner}/keys`",
    "DELETE /admin/users/<user_id>/keys/<key_id>": "`${owner}/keys/${",
    "POST /admin/users/<user_id>/issued-keys/take-over": "`${owner}/issued-keys/take-over`",
    "DELETE /admin/users/<user_id>/issued-keys": "`${owner}/issued-keys`",
    "POST /admin/accounts/<account_id>/freeze": "changeBlock('freeze')",
    "POST /admin/accounts/<account_id>/unfreeze": "changeBlock('unfreeze')",
    "POST /admin/deposit": "funds('deposit')",
    "POST /admin/withdraw": "funds('withdraw')",
    "POST /admin/risk/fund/cover": "`${PATH}/cover`",
    "POST /admin/products/<product>/status": "`${path}/status`",
    "POST /admin/products/<product>/preview": "`${path}/preview`",
    "POST /admin/instrument/<instrument_id>/preview": "`${path}/preview`",
    "POST /admin/risk/parameters/preview": "`${path}/preview`",
    **{
        f"POST /admin/corrections/{kind}": f"path: '{kind}'"
        for kind in ("cancel", "cash", "relist", "liquidation", "bust", "settlement")
    },
    **{f"POST /admin/generator/{action}": f"post('{action}'" for action in ("start", "stop", "scenario")},
    "POST /admin/playback/stop": "controlPlayback('stop')",
    "POST /admin/playback/pause": "'resume' : 'pause'",
    "POST /admin/playback/resume": "'resume' : 'pause'",
    "POST /admin/playback/speed": "control('speed'",
    "POST /admin/playback/step": "control('step'",
    **{
        f"POST /admin/contests/<contest_id>/{action}": f"send('{action}'"
        for action in ("open", "finish", "finalize", "reset")
    },
    "POST /admin/contests/<contest_id>/entrants/<user_id>/disqualify": "'disqualify' : 'reinstate'}`",
    "POST /admin/contests/<contest_id>/entrants/<user_id>/reinstate": "'disqualify' : 'reinstate'}`",
    "DELETE /admin/contests/<contest_id>/entrants/<user_id>": "call('DELETE', `${path}/${one.user_id}`)",
    "POST /admin/contests/<contest_id>/read-roster": "/read-roster",
    "POST /admin/contests/<contest_id>/import-entrants": "/import-entrants",
}
# The console lacks these. The value is the command that the manual names instead.
ON_THE_COMMAND_LINE = {
    "POST /admin/password-recovery": "reset-admin-password",
    "POST /admin/users/<user_id>/keys": "user issue-key",
    **dict.fromkeys((f"POST /admin/import/{part}" for part in ("check", "users", "accounts")), "user import"),
    "PUT /admin/generator/profile/<product>": "market profile",
    "DELETE /admin/generator/profile/<product>": "market profile",
    "POST /admin/recordings": "market play",
    "POST /admin/playback": "market play",
    "POST /admin/live": "market follow",
    "POST /admin/live/stop": "market follow",
    "POST /admin/market/history/bars": "market import",
    "POST /admin/market/history/ticks": "market import",
    "GET /admin/market/history/imported/<instrument_id>": "market import",
    "POST /admin/market/history/remove": "market remove-import",
    "POST /admin/cluster/log": "chaos attach",
}
FOR_PROGRAMS = {
    # Nodes call these on each other.
    "POST /admin/recordings/write",
    "POST /admin/recordings/read",
    "POST /admin/history/rows",
    "POST /admin/history/day",
    # The console gets the same from other routes.
    "POST /admin/settlement/batch-set-prices",
    "GET /admin/audit/logs/<log_id>",
    "GET /admin/monitoring/orderbooks",
    "GET /admin/market/depth/<instrument_id>",
    "GET /admin/market/instruments/active",
    "GET /admin/market/statistics",
}


def is_named(path: str) -> bool:
    """Return True if the pages contain a whole path, with any expressions for its parameters."""
    return re.search(re.sub(r"<\w+>", r"\\$\\{[^}]+\\}", path) + "['`?]", PAGES) is not None


def test_the_console_has_every_route_or_names_its_command():
    admin_routes = [route for route in rest.ROUTES if route.path.startswith("/admin")]
    unnamed = {f"{route.method} {route.path}" for route in admin_routes if not is_named(route.path)}
    assert unnamed == {*COMPOSED, *ON_THE_COMMAND_LINE, *FOR_PROGRAMS}
    assert [route for route, text in COMPOSED.items() if text not in PAGES] == []
    section = MANUAL.partition("# What the console leaves out\n")[2].partition("\n#")[0]
    assert [command for command in ON_THE_COMMAND_LINE.values() if f"`qaexchange {command}`" not in section] == []
