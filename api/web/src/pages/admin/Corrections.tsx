/** Corrections of an administrator's mistakes. Each is previewed first, and made only after a confirmation. */
import type { ComponentChildren } from 'preact'
import { useRef, useState } from 'preact/hooks'
import type {
  CashAdjusted,
  LiquidationCalledOff,
  OrdersCancelled,
  Relisted,
  SettlementCorrection,
  TradeBust,
} from '../../core/api'
import { exactMoney, money, signed } from '../../core/format'
import { callOnce } from '../../core/idempotency'
import { pay } from '../../core/payments'
import { Declined } from '../../core/questions'
import { filter, route } from '../../core/route'
import { call } from '../../core/session'
import { hasPermission, priceIn } from '../../core/state'
import { t, type Word } from '../../core/words'
import { Form, type Field, type Values } from '../../parts/Form'
import { Choice, Page, Pairs, Panel } from '../../parts/Layout'
import { List } from '../../parts/List'
import { AccountPicker } from './AccountPicker'
import { confirming, ConsequenceList, isOutdated, type Preview } from './Consequences'
import { Person } from './People'

/** A correction: its route is `/admin/corrections/<path>`, and `show` renders its preview and its result. */
interface Kind {
  path: string
  title: Word
  about: Word
  permission: string
  fields: Field[]
  body?: (values: Values) => object
  pinned?: (preview: never) => Values // what the confirmation takes from its preview
  send?: (path: string, body: object, preview: never) => Promise<Outcome> // instead of `callOnce`
  show: (result: never) => ComponentChildren
}

const NAMED_MAX = 10
const ids = (all: string[]) =>
  all.length ? `${all.length}: ${all.slice(0, NAMED_MAX).join(', ')}${all.length > NAMED_MAX ? ', …' : ''}` : '0'
const ACCOUNT: Field = { name: 'account_id', label: 'account' }
const moved = (one: { balance: number; balance_change: number; margin: number }) =>
  `${t('balance')} ${money(one.balance - one.balance_change)} → ${money(one.balance)}, ${t('margin')} ${money(one.margin)}`

const KINDS: Kind[] = [
  {
    path: 'cancel',
    title: 'cancelOrders',
    about: 'aboutCancelOrders',
    permission: 'FreezeAccount',
    fields: [
      { ...ACCOUNT, optional: true },
      { name: 'order_id', label: 'orderId', optional: true },
    ],
    show: (r: OrdersCancelled) => (
      <Pairs
        of={[
          ['account', <Person id={r.account_id} />],
          ['ordersCancelled', ids([...r.order_ids, ...r.conditional_order_ids])],
        ]}
      />
    ),
  },
  {
    path: 'cash',
    title: 'adjustCash',
    about: 'aboutAdjustCash',
    permission: 'DepositWithdraw',
    fields: [
      ACCOUNT,
      { name: 'amount', label: 'amount', type: 'number' },
      { name: 'corrects', label: 'correctsEntry', type: 'number', optional: true },
      { name: 'request_id', label: 'cashReference', optional: true },
    ],
    send: (path, body, { account_id, amount }: CashAdjusted) =>
      pay(path, body, { account_id, credit: amount, isAdjustment: true }),
    show: (r: CashAdjusted) => (
      <Pairs
        of={[
          ['account', <Person id={r.account_id} />],
          ['amount', signed(exactMoney(r.amount), r.amount)],
          ['balance', `${money(r.balance_before)} → ${money(r.balance)}`],
          ['available', money(r.available)],
          ['debts', money(r.debt), r.debt ? 'wrong' : ''],
          ['riskLevel', t(r.risk_level as Word), r.risk_level ?? ''],
          ['ordersCancelled', ids(r.order_ids)],
        ]}
      />
    ),
  },
  {
    path: 'relist',
    title: 'relist',
    about: 'aboutRelist',
    permission: 'CreateInstrument',
    fields: [
      { name: 'instrument_id', label: 'instrument' },
      { name: 'suspended', label: 'keepSuspended', type: 'checkbox' },
    ],
    show: (r: Relisted) => (
      <Pairs
        of={[
          ['instrument', r.instrument_id],
          ['status', t(r.status as Word)],
          ['preSettlement', r.pre_settlement],
          ['lowerLimit', r.lower_limit],
          ['upperLimit', r.upper_limit],
        ]}
      />
    ),
  },
  {
    path: 'liquidation',
    title: 'callOff',
    about: 'aboutCallOff',
    permission: 'ForceLiquidate',
    fields: [ACCOUNT],
    show: (r: LiquidationCalledOff) => (
      <Pairs
        of={[
          ['account', <Person id={r.account_id} />],
          ['forceLiquidate', r.liquidation_id],
          ['closedLots', r.closed_volume],
          ['ordersCancelled', ids(r.order_ids)],
        ]}
      />
    ),
  },
  {
    path: 'bust',
    title: 'bustTrade',
    about: 'aboutBustTrade',
    permission: 'DepositWithdraw',
    fields: [
      { name: 'instrument_id', label: 'instrument' },
      { name: 'trade_id', label: 'bustedTradeId' },
    ],
    show: (r: TradeBust) => (
      <>
        <Pairs
          of={[
            ['instrument', r.instrument_id],
            ['bustedTradeId', r.trade_id],
            ['price', r.price],
            ['volume', r.volume],
            ['last', r.last_price],
            ['openInterest', r.open_interest],
            ['ordersCancelled', r.accounts.reduce((sum, one) => sum + one.cancelled_orders, 0)],
          ]}
        />
        <ul>
          {r.accounts.map((one) => (
            <li key={one.account_id}>
              <Person id={one.account_id} />: {moved(one)}
            </li>
          ))}
        </ul>
      </>
    ),
  },
  {
    path: 'settlement',
    title: 'correctSettlement',
    about: 'aboutCorrectSettlement',
    permission: 'SetSettlementPrice',
    fields: [
      { name: 'instrument_id', label: 'instrument' },
      { name: 'settlement_price', label: 'settlementPrice', type: 'number' },
    ],
    body: ({ instrument_id, settlement_price, ...rest }) => ({
      ...rest,
      prices: [{ instrument_id, settlement_price }],
    }),
    pinned: (r: SettlementCorrection) => ({ trading_day: r.trading_day ?? undefined }),
    show: (r: SettlementCorrection) => (
      <>
        <List
          small
          name="prices"
          rows={r.prices}
          id={(one) => one.instrument_id}
          columns={[
            { title: 'instrument', of: (o) => o.instrument_id },
            {
              title: 'settlementPrice',
              of: (o) => `${priceIn(o.instrument_id, o.old_price)} → ${priceIn(o.instrument_id, o.settlement_price)}`,
            },
            { title: 'lowerLimit', of: (o) => priceIn(o.instrument_id, o.lower_limit) },
            { title: 'upperLimit', of: (o) => priceIn(o.instrument_id, o.upper_limit) },
            { title: 'ordersCancelled', of: (o) => o.cancelled_orders },
          ]}
        />
        <Pairs
          of={[
            ['tradingDay', r.trading_day],
            ['accounts', r.accounts_total],
            ['liquidationsCalledOff', r.liquidations_called_off],
            ['liquidationsStarted', r.liquidations_started, r.liquidations_started ? 'wrong' : ''],
          ]}
        />
        <ul>
          {r.accounts.slice(0, NAMED_MAX).map((one) => (
            <li key={one.account_id}>
              <Person id={one.account_id} />: {moved(one)}
            </li>
          ))}
        </ul>
      </>
    ),
  },
]

export default function Corrections() {
  const kinds = KINDS.filter((one) => hasPermission(one.permission))
  const kind = kinds.find((one) => one.path === route.value.query.get('kind')) ?? kinds[0]
  return (
    <Page
      title="corrections"
      tools={
        <Choice
          label="corrections"
          at={kind?.path ?? ''}
          pick={(value) => filter('kind', value)}
          of={kinds.map((one) => [one.path, t(one.title)] as const)}
        />
      }
    >
      {kind && <Correction key={kind.path} kind={kind} />}
    </Page>
  )
}

interface Outcome extends Preview {
  repeated: boolean
  warning?: string
}

/** Give a field its value from the URL, and an account's field its picker. */
function prefilled(field: Field): Field {
  const value = route.value.query.get(field.name) ?? undefined
  if (field.name !== ACCOUNT.name) return { value, ...field }
  return { ...field, control: <AccountPicker initial={value ?? ''} optional={!!field.optional} /> }
}

/** The form and its preview. Editing the form discards the preview, so only what was previewed can be confirmed. */
function Correction({ kind }: { kind: Kind }) {
  const [shown, setShown] = useState<{ body: Values; result: Outcome; done: boolean; isAgain: boolean }>()
  const path = `/admin/corrections/${kind.path}`
  const bodyOf = (values: Values) => kind.body?.(values) ?? values
  const edits = useRef(0)
  const discard = () => {
    edits.current++
    setShown(undefined)
  }
  const preview = async (values: Values, isAgain = false) => {
    const edit = edits.current
    const result = await call<Outcome>('POST', path, bodyOf({ ...values, dry_run: true }))
    if (edit === edits.current)
      setShown({ body: { ...values, ...kind.pinned?.(result as never) }, result, done: false, isAgain })
    return ''
  }
  const submit = async (condition: object) => {
    const body = { ...bodyOf(shown!.body), ...condition }
    const result = await (kind.send?.(path, body, shown!.result as never) ?? callOnce<Outcome>(path, body))
    setShown({ ...shown!, result, done: true })
  }
  const confirm = async () => {
    try {
      await submit(confirming(shown!.result))
    } catch (error) {
      if (!isOutdated(error)) throw error
      await preview(shown!.body, true)
      throw new Declined('') // the form stays ready for another confirmation
    }
  }
  const cancelsAll = kind.path === 'cancel' && !shown?.body.order_id
  return (
    <div class="panels">
      <Panel title={kind.title}>
        <p class="dim">{t(kind.about)}</p>
        <div onInput={discard}>
          <Form
            keep
            action="preview"
            fields={[...kind.fields.map(prefilled), { name: 'reason', label: 'reason', hint: t('reasonIsShown') }]}
            send={(values) => {
              discard()
              return preview(values)
            }}
          />
        </div>
      </Panel>
      {shown?.result.repeated && (
        <Panel wide>
          <p role="status">{t('repeated')}</p>
        </Panel>
      )}
      {shown && !shown.result.repeated && (
        <Panel title={shown.done ? 'done' : 'preview'} wide>
          <ConsequenceList preview={shown.result} isAgain={shown.isAgain} />
          {kind.show(shown.result as never)}
          {shown.result.warning && (
            <p class="high" role="alert">
              {shown.result.warning}
            </p>
          )}
          {shown.done ? (
            <p role="status">{t('corrected')}</p>
          ) : (
            <Form action="confirmCorrection" fields={[]} send={confirm}>
              <p class="dim">{t('previewChangesNothing')}</p>
            </Form>
          )}
          {!shown.done && cancelsAll && (
            <Form action="cancelAllAndNew" fields={[]} send={() => submit({})}>
              <p class="dim">{t('aboutCancelAllAndNew')}</p>
            </Form>
          )}
        </Panel>
      )}
    </div>
  )
}
