/** Daily settlement: prices, execution, progress and history. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Settlement as Settled, SettlementPrices, TradingDay } from '../../core/api'
import { useQuery } from '../../core/queries'
import { formatTime, integer, money } from '../../core/format'
import { nameOfId, placeOfId } from '../../core/productNames'
import { call } from '../../core/session'
import { parseNumber } from '../../core/tables'
import { Button } from '../../parts/Button'
import { t, type Word } from '../../core/words'
import { ActionOutput, useAction } from '../../parts/Action'
import { moneyColumn, priceColumn, profitColumn } from '../../parts/columns'
import { Form } from '../../parts/Form'
import { Page, Pairs, Panel } from '../../parts/Layout'
import { List } from '../../parts/List'
import { AffectedClasses } from '../contests/Neighbours'
import { OverdueSettlement, SettlementPreview, useSettlementPreview } from '../../parts/Previews'
import { hasSessionsLeft, mayCloseMarket, startSettlement } from './marketControl'

const PRICES_PER_PAGE = 15
const DAYS_PER_PAGE = 10

type PriceRow = SettlementPrices['prices'][number]

/** Sort the prices that block the settlement first, and then those that move users' money. */
const byUrgency = (a: PriceRow, b: PriceRow) =>
  Number(b.needed) - Number(a.needed) ||
  Number(b.held) - Number(a.held) ||
  placeOfId(a.instrument_id) - placeOfId(b.instrument_id)

export default function Settlement() {
  const { data: now, error, refetch } = useQuery<SettlementPrices>('/admin/settlement/prices', 5_000)
  const past = useQuery<{ settlements: Settled[]; total: number }>('/admin/settlement/history?page_size=50', 5_000)
  const { data: session } = useQuery<TradingDay>('/admin/session', 5_000)
  const [running, follow] = useState<string>()
  const { data: progress } = useQuery<Settled>(running && `/admin/settlement/result/${running}`, 500)
  useEffect(() => {
    if (progress?.status !== undefined && progress.status !== 'running') {
      follow(undefined)
      refetch()
      past.refetch()
    }
  }, [progress?.status])
  const saving = useAction()
  const [typed, setTyped] = useState<Record<string, string>>({}) // prices that are typed but not saved, by instrument
  const type = (instrument_id: string, text: string) => setTyped((all) => ({ ...all, [instrument_id]: text }))
  const trading_day = now?.trading_day
  useLayoutEffect(() => {
    setTyped({}) // they were meant for the day that has been settled
    saving.clear()
  }, [trading_day])
  const lastSaved = useRef<{ instrument_id: string; price: number }>(undefined)
  useEffect(() => {
    const saved = lastSaved.current
    const row = now?.prices.find((one) => one.instrument_id === saved?.instrument_id)
    if (!row || row.settlement_price === saved?.price) return
    lastSaved.current = undefined
    if (!saving.error) saving.clear() // a colleague has replaced the price
  }, [now])
  const remove = async (instrument_id: string) => {
    lastSaved.current = undefined
    await call('POST', '/admin/settlement/remove-price', { instrument_id, trading_day })
    refetch()
  }
  const set = async (instrument_id: string, text: string) => {
    const wanted = parseNumber(text)
    if (wanted === undefined) throw new Error(t('notANumber', instrument_id, text))
    await call('POST', '/admin/settlement/set-price', { instrument_id, settlement_price: wanted, trading_day })
    lastSaved.current = { instrument_id, price: wanted }
    type(instrument_id, '')
    refetch()
    return `${instrument_id}: ${wanted}`
  }
  const isInSession = !!session?.calendars.some((one) => one.phase !== 'closed')
  const forecast = useSettlementPreview(
    trading_day ? JSON.stringify([trading_day, isInSession, now.prices.map((one) => one.settlement_price)]) : undefined,
  )
  const [attempt, setAttempt] = useState<{ failedDay?: string; settledDay?: string; resets: number }>({ resets: 0 })
  const { failedDay, settledDay, resets } = attempt
  const isSettledAnyway = past.data?.settlements.some((one) => one.settlement_date === failedDay)
  useEffect(() => {
    if (!isSettledAnyway) return
    setAttempt({ settledDay: failedDay, resets: resets + 1 }) // only the response was lost
    refetch()
  }, [isSettledAnyway])
  const execute = async () => {
    setAttempt({ resets })
    const unsaved = now!.prices.map((one) => one.instrument_id).filter((id) => typed[id]?.trim())
    if (unsaved.length) throw new Error(t('unsavedPrices', unsaved.join(', ')))
    const day = now!.trading_day!
    const result = await startSettlement(day, forecast.lastShown).catch((failure: unknown) => {
      setAttempt({ failedDay: day, resets })
      refetch()
      past.refetch()
      forecast.reload()
      throw failure
    })
    follow(day)
    refetch()
    past.refetch()
    return `${day}: ${t(result.status as Word)}`
  }
  const missing = now?.prices.filter((one) => one.needed) ?? []
  return (
    <Page title="settlement" about={`${t('tradingDay')} ${now?.trading_day ?? '–'}`}>
      <OverdueSettlement />
      {session?.settled_automatically && (
        <p class="high">{t('pricesAreForNextDay', session.settled_automatically, session.trading_day!)}</p>
      )}
      {running && progress && (
        <>
          <progress
            value={progress.settled_accounts}
            max={Math.max(progress.total_accounts, 1)}
            aria-label={t('settling')}
          />
          <Pairs
            of={[
              ['tradingDay', progress.settlement_date],
              ['status', t(progress.status as Word)],
              ['accounts', `${progress.settled_accounts} / ${progress.total_accounts}`],
              ['totalProfit', money(progress.total_profit)],
              ['fee', money(progress.total_commission)],
              ['nextDay', progress.next_trading_day],
            ]}
          />
        </>
      )}
      {now?.trading_day && (
        <div class="beside">
          <SettlementPreview {...forecast} />
          <Panel title="execute">
            <p class={missing.length ? 'wrong' : 'dim'}>
              {missing.length
                ? `${t('priceMissing')}: ${missing.map((one) => one.instrument_id).join(', ')}`
                : t('aboutSettle')}
            </p>
            {session && hasSessionsLeft(session) && mayCloseMarket() && <p class="high">{t('closeBeforeSettling')}</p>}
            {session?.settles_at_ns && (
              <p class="dim">{t('settlesAt', formatTime(session.settles_at_ns, 'moment').slice(0, -3))}</p>
            )}
            <AffectedClasses />
            <Form key={resets} action="execute" danger={now.trading_day} fields={[]} send={execute} />
            {settledDay && <ActionOutput message={`${settledDay}: ${t('settled')}`} />}
          </Panel>
        </div>
      )}
      <Panel title="settlementPrices" wide>
        <ActionOutput {...saving} />
        <List<PriceRow>
          name="prices"
          rows={now?.prices.toSorted(byUrgency)}
          pageSize={PRICES_PER_PAGE}
          group={(one) => t(one.needed ? 'priceMissing' : one.held ? 'heldContracts' : 'otherContracts')}
          error={error}
          id={(one) => one.instrument_id}
          columns={[
            { title: 'instrument', of: (o) => o.instrument_id, tone: (o) => (o.needed ? 'wrong' : '') },
            { title: 'name', of: (o) => nameOfId(o.instrument_id), rank: 3 },
            { title: 'openInterest', of: (o) => o.open_interest, show: (o) => integer(o.open_interest), rank: 2 },
            priceColumn('computedPrice', (o) => o.default_price),
            priceColumn('override', (o) => o.settlement_price),
            { title: 'priceRule', of: (o) => o.source && t(`rule_${o.source}` as Word), rank: 2 },
          ]}
          actions={(one) => (
            <form
              onSubmit={(e) => {
                e.preventDefault()
                const text = typed[one.instrument_id]
                if (text) void saving.run(() => set(one.instrument_id, text))
              }}
            >
              <input
                class="short"
                inputMode="decimal"
                value={typed[one.instrument_id] ?? ''}
                onInput={(e) => type(one.instrument_id, e.currentTarget.value)}
                aria-label={`${t('price')} ${one.instrument_id}`}
                placeholder={String(one.settlement_price ?? one.default_price ?? '')}
              />{' '}
              <button class="quiet">{t('save')}</button>
              {one.settlement_price !== null && (
                <Button label="removePrice" onClick={() => saving.run(() => remove(one.instrument_id))} />
              )}
            </form>
          )}
        />
      </Panel>
      <Panel title="settledDays" wide>
        <List<Settled>
          name="settled"
          pageSize={DAYS_PER_PAGE}
          rows={past.data?.settlements}
          error={past.error}
          total={past.data?.total ?? 0}
          id={(one) => one.settlement_date}
          columns={[
            { title: 'tradingDay', of: (o) => o.settlement_date },
            { title: 'accounts', of: (o) => o.total_accounts },
            moneyColumn('fee', (o) => o.total_commission),
            profitColumn('totalProfit', (o) => o.total_profit),
            { title: 'liquidations', of: (o) => o.liquidations },
            { title: 'nextDay', of: (o) => o.next_trading_day, rank: 2 },
          ]}
        />
      </Panel>
    </Page>
  )
}
