/** Funds page: balances, deposits, withdrawals, bank transfers and transactions. */
import { useAccountRead } from '../core/accountRead'
import type { Account as AccountSummary, Flow } from '../core/api'
import { callOnce, resultText } from '../core/idempotency'
import { pay } from '../core/payments'
import { useDebouncedChange, usePages, useQuery } from '../core/queries'
import { exactMoney, formatTime, money, percent, trend, signed } from '../core/format'
import { remarkText } from '../core/remarks'
import { account, accounts, funds, me, selectAccount, reload } from '../core/state'
import { checkDeposit } from '../core/tables'
import { language, t, type Word } from '../core/words'
import { rulePairs } from '../parts/AccountRules'
import { accountTitle, ownContests } from '../parts/ContestBar'
import { moneyColumn } from '../parts/columns'
import { Form, type Values } from '../parts/Form'
import { Page, Pairs, Panel, profitPair } from '../parts/Layout'
import { List, type Column } from '../parts/List'
import { OfAccount } from '../parts/OfAccount'

interface Bank {
  id: string
  name: string
}

/** Return a bank's name. In English a Chinese name gets its id in front, such as "ICBC 工商银行". */
const bankName = ({ id, name }: Bank) =>
  language.value === 'en' && /\p{sc=Han}/u.test(name) ? `${id.toUpperCase()} ${name}` : name

/** Return a transaction's amount, negative if it left the account. */
const net = (flow: Flow) => (['withdraw', 'bank_out'].includes(flow.transaction_type) ? -flow.amount : flow.amount)

export const flowColumns = (banks: Bank[]): Column<Flow>[] => [
  { title: 'time', of: (o) => formatTime(o.time_ns, 'moment') },
  { title: 'kind', of: (o) => t(o.transaction_type as Word) },
  { title: 'amount', of: net, show: (o) => signed(exactMoney(net(o)), net(o)), tone: (o) => trend(net(o)) },
  moneyColumn('balance', (o) => o.balance_after, 2),
  { title: 'bank', of: (o) => banks.filter((one) => one.id === o.bank).map(bankName)[0] ?? o.bank, rank: 3 },
  { title: 'remark', of: (o) => remarkText(o.remark), rank: 3 },
]

export default function Account() {
  const id = account.value?.account_id
  const now = funds.value
  const { refetch, ...journal } = usePages<Flow>(id && `/api/account/${id}/transactions`, 'records')
  useDebouncedChange(account.value, refetch)
  const read = useAccountRead()
  const { data: banks, error: banksError } = useQuery<{ banks: Bank[]; may_deposit: boolean }>(
    id && `/api/account/${id}/banks`,
  )
  const move =
    (path: string) =>
    async ({ amount, direction, ...others }: Values) => {
      if (Number(amount) <= 0) throw new Error(t('amountNotPositive'))
      const isCredit = path === 'deposit' || direction === 'bank_in'
      if (isCredit) checkDeposit(Number(amount))
      const body = { ...others, account_id: id, amount: direction === 'bank_out' ? -Number(amount) : amount }
      const payment = { account_id: id!, credit: isCredit ? Number(amount) : -Number(amount) }
      const moved = await pay<{ balance?: number | null; repeated?: boolean }>(`/api/account/${path}`, body, payment)
      refetch()
      await reload()
      const done = `${resultText(moved)}: ${exactMoney(Number(amount))}`
      return typeof moved.balance !== 'number' ? done : `${done}; ${t('balance')}: ${money(moved.balance)}`
    }
  const open = async (values: Values) => {
    const made = await callOnce<{ account_id: string; repeated?: boolean }>('/api/account/open', {
      ...values,
      user_id: me.value!.user_id,
    })
    await reload()
    selectAccount(made.account_id)
    return made.repeated ? `${resultText(made)}: ${made.account_id}` : made.account_id
  }
  const mayDeposit = banks?.may_deposit ?? !id // without an account there is nobody to ask, so the exchange decides
  const movable = id && !ownContests.value?.some((one) => one.account_id === id) // a contest account's capital is fixed
  const amount = { name: 'amount', label: 'amount', type: 'number' } as const
  return (
    <Page title="funds" about={accountTitle(id)}>
      {now && (
        <Pairs
          of={[
            ['balance', money(now.balance)],
            ['available', money(now.available)],
            ['withdrawable', exactMoney((read ?? now).withdraw_quota)],
            ['margin', money(now.margin)],
            ['frozenMargin', money(now.frozen_margin)],
            ['preBalance', money(now.pre_balance)],
            ['deposited', money(now.deposit)],
            ['withdrawn', money(now.withdraw)],
            profitPair('closeProfitMarked', now.close_profit),
            profitPair('positionProfit', now.position_profit),
            ['fee', money(now.commission)],
            ['riskRatio', percent(now.risk), now.risk > 0.8 ? 'wrong' : ''],
            ...rulePairs(read),
          ]}
        />
      )}
      {banksError && <p role="alert">{banksError}</p>}
      <div class="panels">
        <OfAccount>
          {movable && mayDeposit && (
            <Panel title="deposit">
              <Form action="deposit" send={move('deposit')} fields={[amount]} />
            </Panel>
          )}
          {movable && (
            <Panel title="withdraw">
              <Form action="withdraw" send={move('withdraw')} fields={[amount]} />
            </Panel>
          )}
          {movable && banks && banks.banks.length > 0 && (
            <Panel title="bankTransfer">
              <Form
                action="transfer"
                fields={[
                  {
                    name: 'bank_id',
                    label: 'bank',
                    type: 'select',
                    options: banks.banks.map((one) => [one.id, bankName(one)]),
                  },
                  {
                    name: 'direction',
                    label: 'transferDirection',
                    type: 'select',
                    options: (mayDeposit ? (['bank_in', 'bank_out'] as const) : (['bank_out'] as const)).map((one) => [
                      one,
                      t(one),
                    ]),
                  },
                  amount,
                ]}
                send={move('transfer')}
              />
            </Panel>
          )}
        </OfAccount>
        <Panel title="openAccount">
          <Form
            action="openAccount"
            send={open}
            fields={[
              { name: 'account_name', label: 'name' },
              ...(mayDeposit ? [{ ...amount, name: 'init_cash', optional: true, check: checkDeposit }] : []),
            ]}
          />
        </Panel>
      </div>
      {accounts.value.length > 1 && (
        <List<AccountSummary>
          name="accounts"
          rows={accounts.value}
          id={(one) => one.account_id}
          open={(one) => selectAccount(one.account_id)}
          columns={[
            { title: 'account', of: (o) => o.account_id, tone: (o) => (o.account_id === id ? 'main' : '') },
            { title: 'name', of: (o) => o.account_name },
            moneyColumn('balance', (o) => o.balance),
            moneyColumn('available', (o) => o.available),
            moneyColumn('margin', (o) => o.margin, 2),
            { title: 'riskRatio', of: (o) => o.risk_ratio, show: (o) => percent(o.risk_ratio), rank: 2 },
          ]}
        />
      )}
      {id && (
        <Panel title="journal" wide>
          <List
            name="journal"
            {...journal}
            columns={flowColumns(banks?.banks ?? [])}
            id={(o) => `${o.log_index} ${o.transaction_type} ${o.amount}`}
          />
        </Panel>
      )}
    </Page>
  )
}
