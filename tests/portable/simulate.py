"""A pytest plugin that makes Linux look like macOS to our modules, in this process and all that it starts."""

import os
import runpy
from pathlib import Path

from tests import portable

SWITCH = Path(__file__).with_name("switch")

runpy.run_path(str(SWITCH / "sitecustomize.py"))
portable.IS_PORTABLE = True
os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (str(SWITCH), os.environ.get("PYTHONPATH"))))
