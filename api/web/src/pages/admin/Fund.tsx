/** The insurance fund, and the accounts that owe money. */
import type { FundPage } from '../../core/api'
import { money } from '../../core/format'
import { confirmOrStop } from '../../core/questions'
import { useQuery, type QueryState } from '../../core/queries'
import { runAction } from '../../core/results'
import { call } from '../../core/session'
import { hasPermission } from '../../core/state'
import { t } from '../../core/words'
import { Button } from '../../parts/Button'
import { Pairs, Panel } from '../../parts/Layout'
import { List } from '../../parts/List'
import { nameOf, personColumn } from './People'
import { RecordForm } from './RecordForm'

const PATH = '/admin/risk/fund'
const FIRST_DEBTORS = `${PATH}?page_size=200`
const DEBTORS_PER_PAGE = 12

type Debtor = FundPage['debtors'][number]

interface Props {
  fund: FundPage
  changed: () => void
}

/** Poll the fund with its first 200 debtors. */
export const useFund = (every_ms: number): QueryState<FundPage> => useQuery(FIRST_DEBTORS, every_ms)

export const largestDebtsFirst = ({ debtors }: FundPage): Debtor[] => debtors.toSorted((a, b) => b.debt - a.debt)

export function Debtors({ fund, changed }: Props) {
  if (!fund.total) return null
  const cover = ({ account_id, debt }: Debtor) => {
    if (!confirm(t('confirmCover', money(debt), `${nameOf(account_id)} ${account_id}`.trim()))) return
    void runAction(async () => {
      const { debtors } = await call<FundPage>('GET', FIRST_DEBTORS)
      if (debtors.some((one) => one.account_id === account_id && one.debt > debt)) throw new Error(t('previewChanged'))
      await call('POST', `${PATH}/cover`, { account_id })
      changed()
    })
  }
  const coverButton = (debtor: Debtor) => <Button label="cover" onClick={() => cover(debtor)} />
  return (
    <Panel title="debtors" wide>
      <p class="wrong">
        {t('debtorCount', fund.total)} · {t('debtTotal', money(fund.debts))}
      </p>
      <List
        name="debtors"
        small
        pageSize={DEBTORS_PER_PAGE}
        rows={largestDebtsFirst(fund)}
        id={(one) => one.account_id}
        columns={[
          personColumn<Debtor>('account', (o) => o.account_id),
          { title: 'debts', of: (o) => o.debt, show: (o) => money(o.debt), tone: () => 'wrong' },
        ]}
        actions={hasPermission('DepositWithdraw') ? coverButton : undefined}
      />
      {fund.total > fund.debtors.length && <p class="dim">{t('oldestDebtors', fund.debtors.length)}</p>}
    </Panel>
  )
}

export function Fund({ fund, changed }: Props) {
  return (
    <Panel title="fund">
      <p class="dim">{t('aboutFund')}</p>
      <Pairs
        of={[
          ['amount', money(fund.fund)],
          ['debts', money(fund.debts)],
          ['uncovered', money(fund.uncovered), fund.uncovered ? 'wrong' : ''],
        ]}
      />
      {hasPermission('DepositWithdraw') && (
        <RecordForm
          record={fund}
          fields={(shown) => [{ name: 'amount', label: 'amount', type: 'number', value: shown.fund }]}
          read={() => call<FundPage>('GET', PATH)}
          save={async ({ changes, shown, current }) => {
            if (current.fund !== shown.fund) confirmOrStop(t('confirmChangedFund', money(current.fund)))
            await call('PUT', PATH, changes)
            changed()
          }}
        />
      )}
    </Panel>
  )
}
