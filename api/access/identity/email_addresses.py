"""Syntax checks for email addresses, by email-validator. Nothing is looked up in DNS.

The exchange has a looser check of its own (`node.exchange.texts.is_email`). Released rules cannot change, so an address
that was stored by an earlier release may fail the check here.
"""

from __future__ import annotations

import email_validator

from api.base.errors import Refused
from node.exchange import rejects
from node.exchange.texts import EMAIL_MAX

email_validator.SPECIAL_USE_DOMAIN_NAMES.clear()  # a private mail server may well serve `corp.local` or `localhost`


def problem(address: str) -> str:
    """Return the reason why mail cannot be sent to `address`, or "" if it can.

    >>> problem("ada@corp.local")
    ''
    >>> problem("ada@example,com")
    "The part after the @-sign contains invalid characters: ','."
    """
    if len(address) > EMAIL_MAX:
        return f"It is longer than {EMAIL_MAX} characters."
    try:
        email_validator.validate_email(
            address,
            check_deliverability=False,
            globally_deliverable=False,
            allow_smtputf8=False,
            allow_quoted_local=True,
            allow_domain_literal=True,
        )
    except email_validator.EmailNotValidError as error:
        return str(error)
    return ""


def checked(address: str) -> str:
    """Validate a request's optional `email` field and return it unchanged. Raises Refused."""
    if address and (why := problem(address)):
        detail = f"email {address[:EMAIL_MAX]!a} must be local@domain, like ada@example.com. {why}"
        raise Refused(rejects.BAD_USER_PARAMETERS, detail, zh="邮箱地址格式不正确，应形如 ada@example.com")
    return address
