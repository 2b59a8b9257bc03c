"""Trace propagation: requests carry the current span's `traceparent` if the program uses OpenTelemetry."""

from __future__ import annotations

import sys
from contextvars import ContextVar

inherited: ContextVar[str] = ContextVar("traceparent", default="")  # from a caller in another thread


def current() -> str:
    """Return the current OpenTelemetry span's `traceparent` header, or "" outside a trace. Never imports
    OpenTelemetry.
    """
    trace = sys.modules.get("opentelemetry.trace")
    if trace is None or not hasattr(trace, "get_current_span"):
        return ""
    context = trace.get_current_span().get_span_context()
    if not context.is_valid:
        return inherited.get()
    return f"00-{context.trace_id:032x}-{context.span_id:016x}-{int(context.trace_flags):02x}"
