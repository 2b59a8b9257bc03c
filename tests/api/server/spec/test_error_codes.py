"""The table of error codes in docs/errors.md matches the errors that the code raises."""

import ast
from pathlib import Path

import pytest

import api
from api.base import errors
from api.server.spec import error_codes
from node.exchange import rejects


def test_the_page_is_up_to_date() -> None:
    text = error_codes.PATH.read_text("utf-8")
    assert text == error_codes.render_page(text), "python -m api.server.spec.error_codes"
    assert all(f"| `{code.name}` | {code.code} |" in text for code in errors.CATALOGUE)


def test_business_rejections_have_the_documented_retry() -> None:
    for code in errors.CATALOGUE:
        if code.code in rejects.BY_CODE:
            assert (errors.Refused(code.code).body.retry,) == error_codes.retries(code), code.name


@pytest.mark.integration
def test_api_errors_have_the_documented_retry() -> None:
    """Compare the table with every call that builds an error from a named code."""
    codes = {code.name: code for code in errors.API_CODES}
    raised: dict[str, set[str]] = {}
    for path in Path(api.__file__).parent.rglob("*.py"):
        if path.parent.name == "client":
            continue
        for call in ast.walk(ast.parse(path.read_text("utf-8"))):
            if not isinstance(call, ast.Call) or not call.args:
                continue
            name = ast.unparse(call.args[0]).rpartition(".")[2]
            if name in codes and ast.unparse(call.func).endswith(("ApiError", "Unavailable", "NotServed", "__init__")):
                retry = next((ast.literal_eval(one.value) for one in call.keywords if one.arg == "retry"), "no")
                raised.setdefault(name, set()).add(retry)
    documented = {name: set(error_codes.retries(code)) for name, code in codes.items()}
    assert {name: raised.get(name, {"no"}) for name in codes} == documented
