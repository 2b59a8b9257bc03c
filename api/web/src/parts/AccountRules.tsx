/** An account's rules and the room that they leave, for the trader's pages and the console. */
import type { Account } from '../core/api'
import { exactMoney, money } from '../core/format'
import { t } from '../core/words'
import type { Pair } from './Layout'

/** Return the figures of the rules that an account has, and its withheld profit if it has any. */
export function rulePairs(account?: Pick<Account, 'rules' | 'withheld_profit'>): Pair[] {
  const pairs: Pair[] = []
  if (account?.withheld_profit) pairs.push(['withheldProfit', exactMoney(account.withheld_profit), 'wrong'])
  const rules = account?.rules
  if (!rules) return pairs
  if (rules.daily_loss !== null) {
    pairs.push(['dailyLoss', money(rules.daily_loss)])
    pairs.push(rules.loss_locked ? ['lossRoom', t('lossLocked'), 'wrong'] : ['lossRoom', money(rules.loss_room ?? 0)])
  }
  if (rules.total_lots !== null) {
    pairs.push(['totalLots', String(rules.total_lots)])
    pairs.push(['lotsRoom', String(rules.lots_room)])
  }
  if (rules.allowed_products) pairs.push(['allowedProducts', rules.allowed_products.join(', ') || t('noProducts')])
  return pairs
}
