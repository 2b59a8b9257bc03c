/** The exchange accepts a withdrawal above the quota, although it can start a liquidation. So the pages ask first. */
import { money } from './format'
import { t } from './words'

/** Throw an Error if an amount exceeds a holder's quota, and the user does not confirm it. */
export function confirmWithdrawal(amount: number, account: { margin: number; withdraw_quota: number }): void {
  if (!account.margin || amount <= account.withdraw_quota) return
  if (!confirm(t('confirmOverQuota', money(account.withdraw_quota)))) throw new Error(t('notWithdrawn'))
}
