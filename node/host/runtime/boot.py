"""Tells one start of this machine from the next."""

from hashlib import sha256
from pathlib import Path
from typing import Final

BOOT_ID: Final = Path("/proc/sys/kernel/random/boot_id")
DIGITS: Final = 16


def boot_id() -> str:
    """Return a hash of Linux's boot id, which may be shown in public, or an empty string on other systems."""
    try:
        return sha256(BOOT_ID.read_bytes()).hexdigest()[:DIGITS]
    except OSError:
        return ""
