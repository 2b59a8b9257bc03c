"""Streamed responses, which use bounded memory and release their resources when they end."""

from __future__ import annotations

from typing import Final

from api.transport.http.messages import Stream

__all__ = ["TAR", "Stream"]

TAR: Final = "application/x-tar"
