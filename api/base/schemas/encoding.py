"""The JSON encoder for responses. It is separate from `api.operations.responses` so that importing it does not load the
exchange.
"""

from __future__ import annotations

from typing import Final

import msgspec

encode: Final = msgspec.json.Encoder(decimal_format="number").encode
