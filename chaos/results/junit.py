"""Writes the results of chaos runs as JUnit XML: a test suite for each verdict, and a test case for each check."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple
from xml.etree import ElementTree

from chaos.results.report import RunView, title

_NOT_XML: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_COUNTS: Final = {"failures": "failure", "errors": "error", "skipped": "skipped"}


class _Case(NamedTuple):
    name: str
    result: str  # a value of `_COUNTS`, or empty if it passed
    lines: Sequence[str] = ()


def junit(runs: Sequence[RunView]) -> bytes:
    root = ElementTree.Element("testsuites", name="qaexchange chaos")
    for one in runs:
        for subject, cases in (("exchange", list(_of_exchange(one))), ("program", list(_of_program(one)))):
            if not cases:
                continue
            name = f"{one.key}.{subject}"
            counts = {word: str(sum(case.result == result for case in cases)) for word, result in _COUNTS.items()}
            suite = ElementTree.SubElement(root, "testsuite", counts, name=name, tests=str(len(cases)))
            suite.set("time", f"{one.run.seconds:.3f}")
            for case in cases:
                element = ElementTree.SubElement(suite, "testcase", classname=name, name=case.name)
                text = _NOT_XML.sub("?", "\n".join(case.lines))
                if case.result:
                    ElementTree.SubElement(element, case.result, message=text.partition("\n")[0]).text = text
                elif text:
                    ElementTree.SubElement(element, "system-out").text = text
    ElementTree.indent(root)
    return ElementTree.tostring(root, "utf-8", xml_declaration=True) + b"\n"


def _of_exchange(one: RunView) -> Iterator[_Case]:
    run, verdict = one.run, one.verdict
    is_invalid = bool(run.broken) or verdict is None or not verdict.valid
    if run.skipped:
        result = "skipped"
    elif run.stuck:
        result = "failure"
    else:
        result = "error" if is_invalid else ""
    reasons = [*filter(None, (run.unhealed, run.skipped, run.stuck, run.broken)), *(verdict.notes if verdict else ())]
    yield _Case("the run is valid, and the cluster recovered", result, reasons)
    if verdict is not None and verdict.outage is not None:
        result = "skipped" if is_invalid else ""
        if one.exceeds_max_outage:
            result = "failure"
        yield _Case("no outage exceeds max_outage", result, [verdict.outage.text])
    for name, count in one.checks.items():
        lines = [violation.message for violation in one.violations if violation.judge == name]
        if count is None:
            yield _Case(title(name), "skipped", ["not run, for lack of evidence"])
        else:
            yield _Case(title(name), "failure" if count else "", lines)


def _of_program(one: RunView) -> Iterator[_Case]:
    if (program := one.program) is None:
        return
    rejected = [f"orders rejected: {program.rejections_text}"] if program.rejections else []
    yield _Case("faults met the program's orders", "" if program.valid else "error", [*program.notes, *rejected])
    for check in program.checks:
        if check.value is None:
            yield _Case(check.title, "skipped", ["nothing to check"])
            continue
        value = f"{check.value:g}" + ("" if check.limit is None else f"; the threshold is {check.limit:g}")
        lines = [finding.text for finding in program.findings if finding.check == check.name]
        yield _Case(check.title, "failure" if check.failed else "", [*lines, f"{check.title}: {value}"])
