"""Detection of confusable user names, following Unicode's security rules for identifiers (UTS #39)."""

from __future__ import annotations

from functools import cache
from importlib.resources import files
from typing import Final
from unicodedata import category, name, normalize

# The "highly restrictive" level: one script, or Latin with the scripts of one East Asian language.
_TOGETHER: Final = (
    {"LATIN", "HAN", "HIRAGANA", "KATAKANA"},
    {"LATIN", "HAN", "BOPOMOFO"},
    {"LATIN", "HAN", "HANGUL"},
)
# A letter's Unicode name starts with its script, with these exceptions. None means any script.
_SCRIPTS: Final = {"CJK": "HAN", "IDEOGRAPHIC": "HAN", "KATAKANA-HIRAGANA": None, "MODIFIER": None}


def mixed_scripts(text: str) -> list[str]:
    """Return the writing systems in a text, such as Latin and Cyrillic, if a user name may not mix them. Otherwise
    return an empty list.

    >>> mixed_scripts("老李Lee88"), mixed_scripts("p\u0430ypal")
    ([], ['CYRILLIC', 'LATIN'])
    """
    if text.isascii():
        return []
    words = {name(letter, "UNNAMED").split(" ")[0] for letter in text if category(letter)[0] == "L"}
    scripts = {script for word in words if (script := _SCRIPTS.get(word, word)) is not None}
    if len(scripts) < 2 or any(scripts <= together for together in _TOGETHER):
        return []
    return sorted(scripts)


def skeleton(text: str) -> str:
    """Map a text to a canonical form (its UTS #39 "skeleton") that is the same for all texts that look alike.

    >>> skeleton("modern") == skeleton("modem"), skeleton("B0B") == skeleton("BOB"), skeleton("b2") == skeleton("b3")
    (True, True, False)
    """
    return normalize("NFD", normalize("NFD", text).translate(_table()))


@cache
def _table() -> dict[int, str]:
    """Return the translation table that maps each easily confused Unicode character to the standard character that it
    resembles.
    """
    singles: dict[int, str] = {}
    several: dict[int, str] = {}
    for line in files("api.access.identity").joinpath("lookalikes.txt").read_text("utf-8").splitlines():
        if line.startswith("# ") or line == "#":
            continue
        written, *alike = line.split(" ")
        (singles if len(written) == 1 else several).update({ord(letter): written for letter in alike})
    return singles | {letter: written.translate(singles) for letter, written in several.items()}
