"""Unicode normalization of user names and passwords, using the PRECIS profiles of RFC 8265.

A new name keeps its letter case (UsernameCasePreserved) and is looked up in any case (UsernameCaseMapped). Passwords
use OpaqueString. Names and passwords stored by earlier releases were not normalized, and still work.
"""

from __future__ import annotations

import re
from typing import Final
from unicodedata import normalize

from precis_i18n import get_profile

_NAME: Final = get_profile("UsernameCasePreserved")
_PASSWORD: Final = get_profile("OpaqueString")
_WIDE_SPACE: Final = "\u3000"  # typed by Chinese and Japanese keyboards
# The dot in a foreign name written in Chinese. Keyboards produce different ones; the profile allows only the last.
_HAN: Final = "[\u3400-\u9fff]"
_DOT: Final = re.compile(f"(?<={_HAN})[\u00b7\u2022\u2027\u2219\u22c5\uff65\u30fb](?={_HAN})")


def normalize_name(name: str) -> str:
    """Normalize the Unicode form and spacing of a new user name. Raises ValueError with the reason if the name is not
    allowed.

    >>> normalize_name("Ａｄａ　Ｌ")
    'Ada L'
    """
    try:
        return " ".join(_NAME.enforce(part) for part in _parts(name))
    except UnicodeEncodeError as error:
        letter = error.object[error.start : error.end]
        if not letter or "bidi" in error.reason:
            raise ValueError("the name mixes left-to-right and right-to-left text") from None
        raise ValueError(
            f"the name contains {letter!r} (U+{ord(letter[0]):04X}); use only letters, digits and ASCII punctuation"
        ) from None


def canonical_name(name: str) -> str:
    """Return the lowercase, Unicode-normalized form of a user name, which is the same for all its spellings. For any
    valid new name, this is its UsernameCaseMapped form.

    >>> canonical_name(" E\u0301va") == canonical_name("\u00c9VA")
    True
    """
    if name.isascii():
        return " ".join(part for part in name.lower().split(" ") if part)
    return normalize("NFKC", " ".join(_parts(normalize("NFKC", name).lower())))


def _parts(name: str) -> list[str]:
    return [part for part in _DOT.sub("\u30fb", name.replace(_WIDE_SPACE, " ")).split(" ") if part]


def normalize_password(password: str) -> str:
    """Normalize a new password's Unicode form for hashing.

    A password that the PRECIS profile rejects, such as one with an emoji, is returned unchanged.
    """
    if password.isascii():
        return password
    try:
        return str(_PASSWORD.enforce(password))
    except UnicodeEncodeError:
        return password


def password_spellings(password: str) -> list[bytes]:
    """Return the forms in which a password may have been hashed: normalized, as typed, and decomposed (NFD)."""
    written = normalize_password(password)
    return [text.encode() for text in dict.fromkeys((written, password, normalize("NFD", written)))]
