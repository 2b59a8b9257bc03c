"""Whether this process may mount file systems and create network namespaces."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

CAP_SYS_ADMIN: Final = 21  # capabilities(7)
NEEDS_ROOT: Final = "needs root (in a container, also CAP_SYS_ADMIN)"


def is_privileged() -> bool:
    status = Path("/proc/self/status").read_text("ascii", "replace")
    capabilities = re.search(r"^CapEff:\s*(\w+)", status, re.MULTILINE)
    return capabilities is not None and bool(int(capabilities[1], 16) >> CAP_SYS_ADMIN & 1)
