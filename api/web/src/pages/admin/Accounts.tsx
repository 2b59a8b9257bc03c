/** Account administration: positions, trades, statements, funds, freezes and limits. */
import type { AccountRow, Order, Position } from '../../core/api'
import { resultText } from '../../core/idempotency'
import { pay } from '../../core/payments'
import { usePages, useQuery } from '../../core/queries'
import { exactMoney, money, percent } from '../../core/format'
import { filter, go, href, route } from '../../core/route'
import { call } from '../../core/session'
import { hasPermission } from '../../core/state'
import { checkDeposit } from '../../core/tables'
import { t, type Word } from '../../core/words'
import { rulePairs } from '../../parts/AccountRules'
import { moneyColumn } from '../../parts/columns'
import { Form, type Field, type Values } from '../../parts/Form'
import { Choice, Page, Pairs, Panel, LoadingPage } from '../../parts/Layout'
import { List } from '../../parts/List'
import { ORDERS } from '../../parts/AccountTables'
import {
  AccountConditionals,
  AccountPositions,
  AccountStatements,
  AccountTrades,
  AccountTransactions,
} from './AccountRecords'
import { badgeColumn } from './Badge'
import { ownerOf } from './People'
import { changedValues } from './changedValues'
import { ChangedMeanwhile, RecordForm, valuesOf, type Edit } from './RecordForm'

const OWNER_BLOCKS: Record<string, Word> = { frozen: 'ownerFrozen', stopped: 'ownerStopped' }

/** Return an account's status, followed by its owner's if that blocks the account too. */
function statusOf(account: AccountRow, freeze = t('frozen')): string {
  if (account.status === 'closed') return t('accountClosed')
  const own = account.status === 'frozen' ? freeze : ''
  const ownerBlock = OWNER_BLOCKS[account.owner_status ?? '']
  return [own, ownerBlock && t(ownerBlock)].filter(Boolean).join(' · ') || t('active')
}

const toneOfAccount = (account: AccountRow) => (statusOf(account) === t('active') ? 'good' : 'wrong')

/** Describe a freeze: what it blocks, and whether the account may still close positions. */
function freezeOf(one: AccountRow): string {
  const kind = `${t('frozen')}: ${t(one.freeze_type as Word)}`
  return one.freeze_type === 'withdraw' ? kind : `${kind} (${t(one.allow_close ? 'closingAllowed' : 'closingBlocked')})`
}

const PAGE_SIZE = 15
/** The tabs of an account's page, with the permissions of which each needs one. */
const VIEWS: readonly (readonly [view: string, name: Word, ...permissions: string[]])[] = [
  ['positions', 'positions', 'ViewAllAccounts'],
  ['trades', 'trades', 'ViewAllTrades'],
  ['transactions', 'journal', 'ViewAllAccounts'],
  ['statements', 'statements', 'ViewAllAccounts'],
  ['manage', 'manageAccount', 'DepositWithdraw', 'FreezeAccount', 'CloseAccount'],
]

const limitFields = ({ limits }: AccountRow): Field[] => [
  {
    name: 'orders_alive',
    label: 'workingOrders',
    type: 'number',
    value: limits.orders_alive ?? 0,
    hint: t('zeroIsDefault'),
  },
  { name: 'order_volume', label: 'maxOrderSize', type: 'number', value: limits.order_volume ?? 0 },
  { name: 'daily_loss', label: 'dailyLoss', type: 'number', value: limits.daily_loss ?? 0, hint: t('zeroIsNoLimit') },
  { name: 'total_lots', label: 'totalLots', type: 'number', value: limits.total_lots ?? 0, hint: t('zeroIsNoLimit') },
  {
    name: 'allowed_products',
    label: 'allowedProducts',
    value: limits.allowed_products ? limits.allowed_products.join(', ') || 'none' : 'all',
    hint: t('productsHint'),
  },
]

/** Convert the changed fields of the limits' form to their request. */
function limitChanges({ allowed_products: text, ...others }: Record<string, unknown>) {
  if (text === undefined) return others
  const codes = String(text).match(/[^\s,，]+/g) ?? []
  const word = codes.join().toLowerCase()
  if (word === 'all') return { ...others, all_products: true }
  return { ...others, allowed_products: word === 'none' ? [] : codes }
}

export default function Accounts({ path }: { path: string[] }) {
  return path[0] ? <One key={path[0]} id={path[0]} /> : <All />
}

function All() {
  const needle = route.value.query.get('find') ?? ''
  const { data, error } = useQuery<{ accounts: AccountRow[]; total: number }>(
    `/admin/accounts?page_size=200&search=${encodeURIComponent(needle)}`,
    5_000,
  )
  return (
    <Page title="accounts">
      <List<AccountRow>
        name="accounts"
        search={{ name: 'find', hint: hasPermission('ViewUsers') ? 'findAccount' : 'findAccountWithoutOwner' }}
        pageSize={PAGE_SIZE}
        rows={data?.accounts}
        total={data?.total ?? 0}
        error={error}
        id={(one) => one.account_id}
        open={(one) => go('admin', 'accounts', one.account_id)}
        columns={[
          {
            title: 'owner',
            of: ownerOf,
            show: (o) => (
              <b class="person">
                <span title={ownerOf(o)}>{ownerOf(o)}</span>
              </b>
            ),
          },
          { title: 'account', of: (o) => o.account_id, tone: () => 'dim', rank: 2 },
          { title: 'name', of: (o) => o.account_name, rank: 3 },
          { ...badgeColumn<AccountRow>('status', (o) => statusOf(o), toneOfAccount), rank: 2 },
          moneyColumn('balance', (o) => o.balance),
          moneyColumn('available', (o) => o.available, 2),
          moneyColumn('margin', (o) => o.margin, 2),
          {
            title: 'riskRatio',
            of: (o) => o.risk_ratio,
            show: (o) => percent(o.risk_ratio),
            tone: (o) => o.risk_level,
          },
          { title: 'workingOrders', of: (o) => o.orders_alive, rank: 3 },
        ]}
      />
    </Page>
  )
}

/** The account's own position limits, which replace those of the contracts. */
function PositionLimits({ id }: { id: string }) {
  const path = '/admin/risk/position-limits'
  const { refetch, ...limits } = usePages<{ instrument_id: string; lots: number }>(
    `${path}?account_id=${id}`,
    'accounts',
  )
  const save = async ({ instrument_id, lots = 0 }: Values) => {
    await call('PUT', path, { account_id: id, instrument_id, lots })
    refetch()
  }
  return (
    <Panel title="positionLimit">
      <List
        small
        name="position-limits"
        {...limits}
        id={(one) => one.instrument_id}
        columns={[
          { title: 'instrument', of: (o) => o.instrument_id },
          { title: 'volume', of: (o) => o.lots },
        ]}
      />
      <Form
        action="update"
        send={save}
        fields={[
          { name: 'instrument_id', label: 'instrument' },
          { name: 'lots', label: 'volume', type: 'number', optional: true, hint: t('zeroIsDefault') },
        ]}
      />
    </Panel>
  )
}

function One({ id }: { id: string }) {
  const { data, error, refetch } = useQuery<{
    account_info: AccountRow
    positions?: Position[]
    orders?: Order[]
    orders_total?: number
    payment_needed: number | null
    in_contest: boolean
  }>(`/admin/accounts/${id}`, 3_000)
  if (!data) return <LoadingPage title="accounts" error={error} />
  const one = data.account_info
  const frozen = one.status === 'frozen'
  // Each payment or trade changes one of these, but a price move does not.
  const lots = data.positions?.flatMap((position) => [position.volume_long, position.volume_short])
  const booked = [one.pre_balance, one.deposit, one.withdraw, one.commission, one.close_profit, lots].join()
  const riskTone = one.liquidating ? 'wrong' : one.risk_level
  const send = (method: string, path: string) => async (values: Values) => {
    const { warning } = await call<{ warning?: string }>(method, path, values).finally(refetch)
    return [t('done'), warning].filter(Boolean).join('; ')
  }
  const changeBlock = (action: string) => (values: Values) =>
    send('POST', `/admin/accounts/${id}/${action}`)({ ...values, block_token: one.block_token ?? undefined })
  const funds = (kind: 'deposit' | 'withdraw') => async (values: Values) => {
    const amount = Number(values.amount)
    if (kind === 'deposit') checkDeposit(amount)
    const payment = { account_id: id, credit: kind === 'deposit' ? amount : -amount }
    const result = await pay<{ repeated?: boolean }>(`/admin/${kind}`, { ...values, account_id: id }, payment)
    refetch()
    return `${resultText(result)}: ${exactMoney(amount)}`
  }
  const readAgain = async () => (await call<{ account_info: AccountRow }>('GET', `/admin/accounts/${id}`)).account_info
  const saveLimits = async ({ changes, shown, current }: Edit<AccountRow>) => {
    const newer = changedValues(valuesOf(limitFields(current)), valuesOf(limitFields(shown)))
    if (Object.keys(changes).some((name) => name in newer)) {
      refetch()
      throw new ChangedMeanwhile(t('limitChangedMeanwhile'))
    }
    return send('PUT', `/admin/accounts/${id}/limits`)(limitChanges(changes) as Values)
  }
  const allowed = VIEWS.filter(
    ([name, , ...permissions]) => hasPermission(...permissions) && (name !== 'manage' || one.status !== 'closed'),
  )
  const views = allowed.map(([value, name]) => [value, t(name)] as const)
  const view = views.find(([value]) => value === route.value.query.get('view'))?.[0] ?? 'positions'
  const moves = [
    { name: 'amount', label: 'amount', type: 'number' },
    { name: 'remark', label: 'remark', optional: true },
    { name: 'request_id', label: 'cashReference', optional: true, hint: t('cashReferenceHint') },
  ] as const
  return (
    <Page title="accounts" heading={ownerOf(one)} about={`${one.account_name} · ${id}`}>
      <div class={view === 'statements' ? 'on-screen' : ''}>
        <Pairs
          of={[
            [
              'owner',
              hasPermission('ViewUsers') ? (
                <a href={href('admin', 'users', one.user_id)}>{ownerOf(one)}</a>
              ) : (
                ownerOf(one)
              ),
            ],
            ['status', statusOf(one, freezeOf(one)), toneOfAccount(one) === 'wrong' ? 'wrong' : ''],
            ['reason', one.freeze_reason],
            ['riskLevel', t(one.liquidating ? 'liquidating' : (one.risk_level as Word)), riskTone],
            ['paymentNeeded', money(data.payment_needed), data.payment_needed ? 'wrong' : ''],
            ['balance', money(one.balance)],
            ['available', money(one.available)],
            ['margin', money(one.margin)],
            ['withdrawable', exactMoney(one.withdraw_quota)],
            ...rulePairs(one),
            ['riskRatio', percent(one.risk_ratio), one.risk_level],
            ['fee', money(one.commission)],
            ['workingOrders', data.orders_total],
          ]}
        />
      </div>
      <div class="tools">
        <Choice label="contestView" at={view} pick={(value) => filter('view', value)} of={views} />
      </div>
      {view === 'positions' && <AccountPositions rows={data.positions ?? []} />}
      {view === 'positions' && !!data.orders?.length && (
        <Panel title="workingOrders" wide>
          <List name="orders" small rows={data.orders} columns={ORDERS} id={(order) => order.order_id} />
        </Panel>
      )}
      {view === 'positions' && hasPermission('ViewAllOrders') && <AccountConditionals id={id} />}
      {view === 'trades' && <AccountTrades id={id} booked={booked} />}
      {view === 'transactions' && <AccountTransactions id={id} booked={booked} />}
      {view === 'statements' && <AccountStatements id={id} owner={ownerOf(one)} />}
      {view === 'manage' && (
        <div class="panels">
          {!data.in_contest && hasPermission('DepositWithdraw') && (
            <>
              <Panel title="deposit">
                <Form action="deposit" send={funds('deposit')} fields={[...moves]} />
              </Panel>
              <Panel title="withdraw">
                <Form action="withdraw" send={funds('withdraw')} fields={[...moves]} />
              </Panel>
            </>
          )}
          {hasPermission('FreezeAccount') && (
            <>
              <Panel title="freeze">
                <Form
                  action="freeze"
                  send={changeBlock('freeze')}
                  fields={[
                    {
                      name: 'freeze_type',
                      label: 'kind',
                      type: 'select',
                      options: [
                        ['trading', t('trading')],
                        ['withdraw', t('withdraw')],
                        ['full', t('full')],
                      ],
                    },
                    { name: 'allow_close', label: 'mayClose', type: 'checkbox', value: true },
                    { name: 'reason', label: 'reason' },
                  ]}
                />
              </Panel>
              <Panel title="unfreeze">
                <Form
                  action="unfreeze"
                  disabled={!frozen}
                  send={changeBlock('unfreeze')}
                  fields={[{ name: 'reason', label: 'reason', optional: true }]}
                />
              </Panel>
              <Panel title="limits">
                <RecordForm record={one} fields={limitFields} read={readAgain} save={saveLimits} />
              </Panel>
              <PositionLimits id={id} />
            </>
          )}
          {hasPermission('CloseAccount') && (
            <Panel title="closeAccount">
              <p class="dim">{t('aboutClose')}</p>
              <Form action="closeAccount" danger={id} fields={[]} send={send('POST', `/admin/accounts/${id}/close`)} />
            </Panel>
          )}
        </div>
      )}
    </Page>
  )
}
