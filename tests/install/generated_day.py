"""Continues the program of docs/administration-reference.md through the rest of the day, with a generated client."""

import runpy

from exchange import models
from exchange.api.account_administration import post_admin_accounts_account_id_freeze as freeze_account
from exchange.api.audit import get_admin_audit_logs
from exchange.api.instruments import get_admin_instruments
from exchange.api.products import get_admin_products, post_admin_products_product_status
from exchange.api.risk import get_admin_risk_accounts, post_admin_risk_force_liquidate
from exchange.api.settlement import post_admin_settlement_execute, post_admin_settlement_preview
from exchange.api.users import post_admin_users_user_id_freeze

client = runpy.run_path("margin.py")["client"]


def call(operation, *path, **arguments):
    response = operation.sync_detailed(*path, client=client, **arguments)
    assert response.status_code == 200, response.content
    return response.parsed.data


assert call(get_admin_products).products[0].changes.margin_long_rate == 0.12
for status in (models.SetProductStatusStatus.SUSPENDED, models.SetProductStatusStatus.ACTIVE):
    call(post_admin_products_product_status, "cu", body=models.SetProductStatus(status=status))
    assert call(get_admin_instruments, product="cu").instruments[0].status == status
risky = call(get_admin_risk_accounts).accounts[0]
freeze = models.FreezeAccount(freeze_type=models.FreezeAccountFreezeType.TRADING, reason="margin call")
assert call(freeze_account, risky.account_id, body=freeze).allow_close
call(post_admin_risk_force_liquidate, body=models.ForceLiquidate(account_id=risky.account_id, reason="not met"))
day = call(post_admin_settlement_preview).trading_day
assert call(post_admin_settlement_execute, body=models.ExecuteSettlement(trading_day=day)).settlement_date == day
assert call(post_admin_users_user_id_freeze, risky.user_id).status == "frozen"
(record,) = call(get_admin_audit_logs, action="ModifyProduct").logs
print(record.values["margin_long_rate"])
