"""The settings with which TqSdk connects to this exchange instead of its vendor."""


def variables(address: str) -> dict[str, str]:
    """Return the environment variables that point TqSdk at the exchange on `address` (host:port)."""
    return {
        "TQ_AUTH_URL": f"http://{address}",
        "TQ_MD_URL": f"ws://{address}/ws/diff/md",
        "TQ_TD_URL": f"ws://{address}/ws/diff/td",
        "TQ_INS_URL": f"http://{address}/t/md/symbols/latest.json",
        "TQ_CHINESE_HOLIDAY_URL": f"http://{address}/t/md/holidays.json",
        "TQ_CONT_TABLE_URL": f"http://{address}/t/md/main_contracts.json",
    }
