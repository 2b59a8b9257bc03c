"""Routes of the web page for CTP programs: their settings, and the libraries that replace the vendor's."""

from __future__ import annotations

from typing import Final

from api.access.identity.permissions import EVERYBODY
from api.base.errors import RECORD_NOT_FOUND, SERVICE_UNAVAILABLE, NotServed, Unavailable
from api.base.schemas.trading import Query
from api.rest.route import Access, Call, Result, Route
from qaexchange.bodies.ctp import CtpSettings

ZIP: Final = "application/octet-stream"  # generators of OpenAPI clients do not know application/zip
SYSTEMS: Final = ("windows", "linux")
BUILD_RETRY_MS: Final = 1_000
INSTALL: Final = "pip install 'qaexchange[ctp]'"


async def settings(call: Call) -> Result:
    """Get the addresses of the CTP fronts, and the versions and systems for which this node offers CTP libraries."""
    versions, systems = await call.services.ctp.offered()
    fronts = list(call.context.settings.ctp_fronts)
    return Result(CtpSettings(fronts, call.context.process.ctp_port(), versions, systems))


async def library(call: Call) -> Result:
    """Download the two CTP libraries of a version, for `windows` or `linux` on x86-64, as a zip file.

    The first request starts their compilation. Until that ends, the response is 503 with `Retry-After`.
    """
    system, version = call.path["system"], call.path["version"]
    versions, systems = await call.services.ctp.offered()
    for name, value, allowed in (("system", system, SYSTEMS), ("version", version, versions)):
        if value not in allowed:
            choices = ", ".join(allowed)
            text = f"{name} {value[:40]!r} is not one of {choices}"
            raise NotServed(RECORD_NOT_FOUND, text, zh=f"{name} 只能是 {choices}")
    if system not in systems:
        text = f"this node has no compiler for {system}; the administrator must run `{INSTALL}`"
        raise NotServed(RECORD_NOT_FOUND, text, message_zh=f"服务器没有 {system} 的编译器，请管理员运行 {INSTALL}")
    build = call.services.ctp.build(system)
    if build.has_failed:
        text = "the library could not be built; the administrator finds the reason in the node's log"
        raise Unavailable(SERVICE_UNAVAILABLE, text, zh="库文件编译失败，请管理员查看节点日志")
    if version not in build.archives:
        text, zh = "the library is being built", "正在编译库文件"
        raise Unavailable(
            SERVICE_UNAVAILABLE, text, zh=zh, retry="after_ms", retry_after_ms=BUILD_RETRY_MS, is_routine=True
        )
    headers = {"Content-Disposition": f'attachment; filename="qaexchange-ctp-{version}-{system}.zip"'}
    return Result(None, document=build.archives[version], headers=headers | {"Content-Type": ZIP})


ROUTES: Final[tuple[Route, ...]] = (
    Route("GET", "/api/ctp", EVERYBODY, Access.NODE, settings, Query),
    Route("GET", "/api/ctp/libraries/<system>/<version>", EVERYBODY, Access.NODE, library, Query, produces=ZIP),
)
