"""The changelog's recipe loads the client objects that releases up to 0.11.0 pickled."""

import io
import os
import pickle
import re
import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import pytest

from chaos.lab import released
from qaexchange import NewOrder, Receipt, SocketSettings, admin

CHANGELOG = Path(__file__).parents[2] / "CHANGELOG.md"
WRITER = """
import pickle, sys
from decimal import Decimal
from api.client import NewOrder, Receipt, SocketSettings, office
objects = [
    NewOrder("a", "cu", "BUY", "OPEN", 2, Decimal("70000.5")),
    Receipt(7, 8, "ab"),
    office.Debtor("a", "u", Decimal(5), True),
    SocketSettings(),
]
sys.stdout.buffer.write(pickle.dumps(objects))
"""


def recipe():
    (code,) = re.findall(r"```python\n([^`]*class OldUnpickler[^`]*)```", CHANGELOG.read_text("utf-8"))
    defined = {}
    exec(code, defined)
    return defined["OldUnpickler"]


@pytest.mark.integration
@pytest.mark.parametrize("version", ["0.10.0", "0.11.0"])
def test_the_recipe_loads_what_a_release_pickled(version, tmp_path):
    if reason := released.why_not():
        pytest.skip(reason)
    environ = os.environ | released.environ(released.unpack(version, tmp_path))
    stored = subprocess.check_output([sys.executable, "-P", "-c", WRITER], env=environ)
    with pytest.raises((ImportError, AttributeError)):
        pickle.loads(stored)
    order, receipt, debtor, settings = recipe()(io.BytesIO(stored)).load()
    assert order == NewOrder("a", "cu", "BUY", "OPEN", 2, Decimal("70000.5"))
    assert receipt == Receipt(7, 8, "ab")
    assert debtor == admin.Debtor("a", "u", Decimal(5), True)
    assert isinstance(settings, SocketSettings)
