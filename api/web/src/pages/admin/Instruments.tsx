/** Administration of products and their months: listing, contract terms, status and delisting. */
import type { InstrumentRow, Order, ProductChange, ProductRow } from '../../core/api'
import { useQuery } from '../../core/queries'
import { remarkText } from '../../core/remarks'
import { price, integer } from '../../core/format'
import { instrumentName } from '../../core/products'
import { go, href } from '../../core/route'
import { call } from '../../core/session'
import { t, type Word } from '../../core/words'
import { Form, type Field, type Values } from '../../parts/Form'
import { Page, Pairs, Panel, LoadingPage } from '../../parts/Layout'
import { List, type Column } from '../../parts/List'
import { useConfirmedChange } from '../../parts/Previews'
import { badgeColumn, toneOfStatus } from './Badge'
import { RecordForm, type Edit } from './RecordForm'

const PAGE_SIZE = 15
const CHARGES = ['margin_long', 'margin_short', 'open', 'close', 'close_today'] as const
const PRODUCT_TERMS = [
  ['margin_long_rate', 'marginLongRate'],
  ['margin_long_amount', 'marginLongAmount'],
  ['margin_short_rate', 'marginShortRate'],
  ['margin_short_amount', 'marginShortAmount'],
  ['open_rate', 'openRate'],
  ['open_amount', 'openAmount'],
  ['close_rate', 'closeRate'],
  ['close_amount', 'closeAmount'],
  ['close_today_rate', 'closeTodayRate'],
  ['close_today_amount', 'closeTodayAmount'],
  ['volume_min', 'minOrderSize'],
  ['volume_max', 'maxOrderSize'],
  ['position_limit', 'positionLimit'],
  ['limit_up_rate', 'limitUpRate'],
  ['limit_down_rate', 'limitDownRate'],
] as const satisfies readonly (readonly [keyof InstrumentRow, Word])[]
const TERMS = [['volume_multiple', 'multiple'], ['price_tick', 'tick'], ...PRODUCT_TERMS] as const

const LABELS: Record<string, Word> = {
  ...Object.fromEntries(TERMS),
  name: 'name',
  sessions: 'sessions',
  market_volume_max: 'maxMarketOrderSize',
  lower_limit: 'lowerLimit',
  upper_limit: 'upperLimit',
}

export default function Instruments({ path }: { path: string[] }) {
  if (path[0] === 'new') return <Create />
  if (path[0] === 'all') return <All />
  if (path[0] === 'product' && path[1]) return <Product key={path[1]} id={path[1]} />
  return path[0] ? <One key={path[0]} id={path[0]} /> : <Products />
}

/** Return the request for an edit. An emptied term becomes 0. A margin or fee is sent whole, because a part that is left out becomes 0. */
function editedTerms({ changes, current }: Edit<InstrumentRow>): Values {
  const body: Values = Object.fromEntries(Object.entries(changes).map(([name, value]) => [name, value || 0]))
  for (const charge of CHARGES) {
    const parts = [`${charge}_rate`, `${charge}_amount`] as const
    if (parts.some((name) => name in body)) for (const name of parts) body[name] ??= current[name]
  }
  return body
}

const termFields = (terms: readonly (typeof TERMS)[number][], row?: InstrumentRow): Field[] =>
  terms.map(([name, label]) => ({ name, label, type: 'number', value: row?.[name], optional: true }))

const readInstrument = (id: string) => call<InstrumentRow>('GET', `/admin/instrument/${id}`)

/** Describe the result of a change, with the server's warning. */
function outcome(result: Partial<ProductChange> | undefined): string {
  if (!result) return t('nothingChanged')
  const { cancelled_orders, warning } = result
  const cancelled = cancelled_orders?.length ? t('cancelledCount', cancelled_orders.length) : ''
  return [t('done'), cancelled, warning].filter(Boolean).join('; ')
}

function changesOf({ changes }: ProductRow): string {
  return Object.entries(changes)
    .map(([name, value]) => `${LABELS[name] ? t(LABELS[name]) : name} ${value}`)
    .join('; ')
}

const CHANGES: Column<ProductRow> = { title: 'productChanges', of: changesOf, tone: () => 'wraps', rank: 3 }

const rateText = (rate: number) => `${Number((rate * 100).toFixed(7))}%`

/** Describe a margin or a fee, which is a share of the turnover plus an amount per lot. */
function chargeOf(terms: InstrumentRow, name: (typeof CHARGES)[number]) {
  const [rate, amount] = [terms[`${name}_rate`], terms[`${name}_amount`]]
  return [rate && rateText(rate), amount && t('yuanPerLot', amount)].filter(Boolean).join(' + ') || '0'
}

/** Join the values of the two sides, or give one if they are equal. */
const bothSides = (...texts: string[]) => [...new Set(texts)].join(' / ')
const marginOf = (terms: InstrumentRow) => bothSides(chargeOf(terms, 'margin_long'), chargeOf(terms, 'margin_short'))

function priceLimitOf({ limit_up_rate, limit_down_rate }: InstrumentRow): string {
  const limit = (sign: string, rate: number) => (rate ? sign + rateText(rate) : '–')
  if (limit_up_rate === limit_down_rate) return limit('±', limit_up_rate)
  return `${limit('+', limit_up_rate)} / ${limit('−', limit_down_rate)}`
}

function Products() {
  const { data, error } = useQuery<{ products: ProductRow[] }>('/admin/products', 5_000)
  const mains = useQuery<{ instruments: InstrumentRow[] }>('/admin/instruments?main=true', 5_000)
  const byId = new Map(mains.data?.instruments.map((main) => [main.instrument_id, main]))
  const term = (text: (main: InstrumentRow) => string) => (product: ProductRow) => {
    const main = byId.get(product.main_instrument_id)
    return main && text(main)
  }
  return (
    <Page
      title="instruments"
      tools={
        <span class="tools">
          <a class="button" href={href('admin', 'instruments', 'all')}>
            {t('allContracts')}
          </a>
          <a class="button" href={href('admin', 'instruments', 'new')}>
            {t('listNew')}
          </a>
        </span>
      }
    >
      <List
        name="products"
        rows={data?.products}
        pageSize={PAGE_SIZE}
        error={error || mains.error}
        id={(one) => one.product_id}
        open={(one) => go('admin', 'instruments', 'product', one.product_id)}
        columns={[
          { title: 'productCode', of: (o) => o.product_id, show: (o) => <b>{o.product_id}</b> },
          { title: 'name', of: instrumentName },
          { ...badgeColumn<ProductRow>('status', (o) => t(o.status as Word), toneOfStatus), rank: 2 },
          { title: 'mainMonth', of: (o) => o.main_instrument_id, rank: 2 },
          { title: 'listedMonths', of: (o) => o.instrument_ids.length, rank: 3 },
          { title: 'margin', of: term(marginOf) },
          { title: 'openFee', of: term((main) => chargeOf(main, 'open')), rank: 2 },
          { title: 'closeFee', of: term((main) => chargeOf(main, 'close')), rank: 3 },
          { title: 'closeTodayFee', of: term((main) => chargeOf(main, 'close_today')), rank: 3 },
          { title: 'priceLimit', of: term(priceLimitOf) },
          ...(data?.products.some(changesOf) ? [CHANGES] : []),
        ]}
      />
      <p class="dim">{t('aboutProductTerms')}</p>
    </Page>
  )
}

/** A product's form shows the terms of its main contract. */
const productFields = (main: InstrumentRow): Field[] => [
  ...termFields(PRODUCT_TERMS, main),
  { name: 'sessions', label: 'sessions', value: main.calendar ?? 'always', hint: 'always, product, SHFE.0230' },
]

function Product({ id }: { id: string }) {
  const path = `/admin/products/${id}`
  const { data: product, error, refetch } = useQuery<ProductRow>(path, 5_000)
  const months = useQuery<{ instruments: InstrumentRow[] }>(`/admin/instruments?product=${id}&live=true`, 5_000)
  const main = months.data?.instruments.find((one) => one.instrument_id === product?.main_instrument_id)
  const [dialog, sendChange] = useConfirmedChange(id, LABELS, { byMonth: true })
  if (!product || !main) return <LoadingPage title="instruments" error={error || months.error} />
  const report = (result: ProductChange | undefined) => {
    refetch()
    months.refetch()
    return outcome(result)
  }
  const saveTerms = async (edit: Edit<InstrumentRow>) => report(await sendChange(path, editedTerms(edit)))
  return (
    <Page title="instruments" about={`${product.product_id} ${instrumentName(product)}`}>
      <Pairs
        of={[
          ['status', t(product.status as Word)],
          ['reason', product.status_reason],
          ['mainMonth', product.main_instrument_id],
        ]}
      />
      {changesOf(product) && (
        <p>
          {t('productChanges')}: {changesOf(product)}
        </p>
      )}
      <div class="panels">
        <Panel title="terms" wide>
          <p class="impact" role="note">
            {t('aboutProduct', product.instrument_ids.length, main.instrument_id)}
          </p>
          <RecordForm
            wide
            record={main}
            fields={productFields}
            read={() => readInstrument(main.instrument_id)}
            save={saveTerms}
          />
          {dialog}
        </Panel>
        <Panel title="status">
          <Form
            action="update"
            send={async (values) => report(await call('POST', `${path}/status`, values))}
            fields={[
              {
                name: 'status',
                label: 'status',
                type: 'select',
                value: product.status,
                options: (['active', 'suspended'] as const).map((value) => [value, t(value)]),
              },
              { name: 'reason', label: 'reason', optional: true },
            ]}
          />
        </Panel>
        <Panel title="listedMonths" wide>
          <Months rows={months.data?.instruments} error={months.error} />
        </Panel>
      </div>
    </Page>
  )
}

function All() {
  const { data, error } = useQuery<{ instruments: InstrumentRow[] }>('/admin/instruments', 5_000)
  return (
    <Page title="instruments" about={t('allContracts')}>
      <Months rows={data?.instruments} error={error} />
    </Page>
  )
}

function Months({ rows, error }: { rows?: InstrumentRow[]; error: string }) {
  return (
    <List
      name="instruments"
      pageSize={PAGE_SIZE}
      rows={rows}
      error={error}
      id={(one) => one.instrument_id}
      open={(one) => go('admin', 'instruments', one.instrument_id)}
      columns={[
        { title: 'instrument', of: (o) => o.instrument_id, show: (o) => <b>{o.instrument_id}</b> },
        { title: 'name', of: instrumentName, rank: 2 },
        { title: 'status', of: (o) => t(o.status as Word) },
        { title: 'phase', of: (o) => t(o.phase as Word), rank: 2 },
        { title: 'last', of: (o) => o.last_price, show: (o) => price(o.last_price, o.price_tick) },
        { title: 'openInterest', of: (o) => o.open_interest, show: (o) => integer(o.open_interest) },
        { title: 'holders', of: (o) => o.holders },
        { title: 'margin', of: marginOf, rank: 2 },
        { title: 'calendar', of: (o) => o.calendar, rank: 3 },
        { title: 'expires', of: (o) => o.expiry_day, rank: 2 },
      ]}
    />
  )
}

function One({ id }: { id: string }) {
  const { data: one, error, refetch } = useQuery<InstrumentRow>(`/admin/instrument/${id}`, 5_000)
  const { data: live } = useQuery<{ orders: Order[]; total: number }>(
    `/admin/market/orders?instrument_id=${id}&status=Accepted&page_size=1`,
  )
  if (!one) return <LoadingPage title="instruments" error={error} />
  const status = async (values: Values) => {
    const result = await call<Partial<ProductChange>>('POST', `/admin/instrument/${id}/status`, values)
    refetch()
    return outcome(result)
  }
  return (
    <Page
      title="instruments"
      about={`${one.instrument_id} ${instrumentName(one)}`}
      tools={
        <span class="tools">
          <a class="button" href={href('admin', 'instruments', 'product', `${one.exchange_id}.${one.product}`)}>
            {t('wholeProduct')}
          </a>
          <a class="button" href={href('trade', id)}>
            {t('terminal')}
          </a>
        </span>
      }
    >
      <Pairs
        of={[
          ['status', t(one.status as Word)],
          ['reason', remarkText(one.status_reason)],
          ['phase', t(one.phase as Word)],
          ['holders', one.holders],
          ['openInterest', integer(one.open_interest)],
          ['workingOrders', live?.total],
          ['listed', one.listing_day],
          ['expires', one.expiry_day],
          ['version', one.version],
        ]}
      />
      <div class="panels">
        <Panel title="terms" wide>
          <p class="impact" role="note">
            {t('changeAffects', one.holders, integer(one.open_interest), live?.total ?? '…')}
          </p>
          <Terms now={one} refetch={refetch} />
        </Panel>
        <Panel title="status">
          <Form
            action="update"
            send={status}
            fields={[
              {
                name: 'status',
                label: 'status',
                type: 'select',
                value: one.status,
                options: (['active', 'suspended', 'auction', 'closed'] as const).map((value) => [value, t(value)]),
              },
              { name: 'reason', label: 'reason', optional: true },
            ]}
          />
        </Panel>
        <Panel title="priceBand">
          <p class="dim">{t('aboutPriceBand')}</p>
          <Form
            action="save"
            send={async (values) => {
              await call('PUT', `/admin/instrument/${id}/price-band`, values)
              refetch()
            }}
            fields={[{ name: 'price_band_rate', label: 'priceBand', type: 'number', value: one.price_band_rate ?? 0 }]}
          />
        </Panel>
        <Panel title="delist">
          <p class="dim">{one.holders ? t('cannotDelist', one.holders) : t('aboutDelist')}</p>
          <Form
            action="delist"
            fields={[]}
            danger={id}
            send={async () => {
              await call('DELETE', `/admin/instrument/${id}`)
              go('admin', 'instruments')
            }}
          />
        </Panel>
      </div>
    </Page>
  )
}

const contractFields = (row: InstrumentRow): Field[] => [
  { name: 'name', label: 'name', value: row.name },
  ...termFields(TERMS, row),
]

function Terms({ now, refetch }: { now: InstrumentRow; refetch: () => void }) {
  const id = now.instrument_id
  const [dialog, sendChange] = useConfirmedChange(id, LABELS)
  const save = async (edit: Edit<InstrumentRow>) => {
    const result = await sendChange<Partial<ProductChange>>(`/admin/instrument/${id}`, editedTerms(edit))
    refetch()
    return outcome(result)
  }
  return (
    <>
      <RecordForm wide record={now} fields={contractFields} read={() => readInstrument(id)} save={save} />
      {dialog}
    </>
  )
}

function Create() {
  const send = async (values: Values) => {
    await call('POST', '/admin/instrument/create', values)
    go('admin', 'instruments', String(values.instrument_id))
  }
  return (
    <Page title="instruments" about={t('listNew')}>
      <p class="dim">{t('aboutNew')}</p>
      <Panel wide>
        <Form
          wide
          action="listNew"
          send={send}
          fields={[
            { name: 'instrument_id', label: 'instrument', hint: 'SHFE.cu2709' },
            { name: 'pre_settlement', label: 'preSettlement', type: 'number' },
            { name: 'name', label: 'name', optional: true },
            { name: 'sessions', label: 'sessions', optional: true, hint: 'always, product, SHFE.0230' },
            { name: 'listing_day', label: 'listed', type: 'date', optional: true },
            { name: 'expiry_day', label: 'expires', type: 'date', optional: true },
            ...termFields(TERMS),
          ]}
        />
      </Panel>
    </Page>
  )
}
