"""Files are renamed by `storage.system.rename`, which retries while a virus scanner on Windows has them open."""

import ast
import re
from pathlib import Path

ROOT = Path(__file__).parents[1]
EXEMPT = (
    "storage/system.py",
    "storage/windows.py",
    "storage/queries/polars_sorting.py",  # here and in the next, `replace` is SQLGlot's
    "storage/queries/sql_",
    "api/client/",  # the client is installed without the server's packages
    "api/shm/",  # Linux only
)


def is_plain_rename(call: ast.Call) -> bool:
    name = ast.unparse(call.func)
    if name in ("os.rename", "os.renames", "os.replace", "shutil.move"):
        return True
    if not name.endswith((".rename", ".replace")) or len(call.args) != 1 or call.keywords:
        return False  # the methods of a Path take one argument, unlike those of a string or a date
    if isinstance(call.args[0], ast.Dict | ast.DictComp):
        return False  # the columns of a data frame
    return not re.search(r"(file\.rename|structs\.replace)$", name)  # an AppendFile, or a copy of a Struct


def test_the_product_has_no_plain_renames() -> None:
    sources = [path for package in ("api", "consensus", "node", "storage") for path in (ROOT / package).rglob("*.py")]
    assert sources
    renames = []
    for path in sources:
        name = path.relative_to(ROOT).as_posix()
        text = path.read_text("utf-8")
        if name.startswith(EXEMPT) or not re.search(r"\.(renames?|replace|move)\(", text):
            continue
        calls = [node for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Call)]
        renames += [f"{name}:{call.lineno}" for call in calls if is_plain_rename(call)]
    assert renames == []
