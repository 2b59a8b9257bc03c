/** Trading terminal: chart, order book, order ticket and account tables. `?` lists the keyboard shortcuts. */
import type { ComponentChildren } from 'preact'
import { useEffect, useLayoutEffect, useMemo, useRef } from 'preact/hooks'
import type { Instrument, TradingDay } from '../core/api'
import { formatTime, percent, price as asPrice, trend, signed, integer } from '../core/format'
import { instrumentOf } from '../core/instruments'
import { clickLadder, oneKeyOrders } from '../core/keys'
import { hasEnded, instrumentName, phaseName } from '../core/products'
import { useQuery } from '../core/queries'
import { href, redirect } from '../core/route'
import {
  account,
  hasPermission,
  workingOrders,
  ready,
  reload,
  tick,
  updateInstruments,
  watchTicks,
} from '../core/state'
import { fixedPrice, picked, switchTicket } from '../core/ticket'
import { t, type Word } from '../core/words'
import { AccountPanel } from '../parts/AccountPanel'
import { ChartPanel } from '../parts/ChartPanel'
import { ClickLadder } from '../parts/ClickLadder'
import { Holding } from '../parts/Holding'
import { Ladder } from '../parts/Ladder'
import { MainMark } from '../parts/MainMark'
import { OfAccount } from '../parts/OfAccount'
import { defaultInstrument, mainOf, NoAccount, rememberInstrument } from '../parts/Shell'
import { Shortcuts } from '../parts/Shortcuts'
import { token } from '../core/session'
import { connection } from '../core/socket'
import { Tape } from '../parts/Tape'
import { Ticket } from '../parts/Ticket'
import { Watchlist } from '../parts/Watchlist'
import '../parts/shared'

const PHASE_MS = 1_000 // polling interval for the instrument's phase and terms

/** A visitor gets `children`, the login form, in place of the ticket and the account. */
export default function Terminal({ path, children }: { path: string[]; children?: ComponentChildren }) {
  const { data: day } = useQuery<TradingDay>('/api/market/session', 10_000)
  const instrument = instrumentOf(path[0] ?? defaultInstrument())
  const id = instrument?.instrument_id
  useLayoutEffect(() => {
    // Name the contract in the address. The default follows other tabs, and a product's code follows its main contract.
    if (id && id !== path[0]) redirect('trade', id)
  }, [id, path[0]])
  if (!instrument)
    return (
      <>
        <p class="empty">
          {t('notListed')} <a href="#/market">{t('market')}</a>
        </p>
        {children}
      </>
    )
  return (
    <div class={token.value ? 'terminal' : 'terminal visiting'}>
      <Workspace key={instrument.instrument_id} instrument={instrument} day={day} />
      {!token.value && (
        <section key="login" class="deal">
          {children}
        </section>
      )}
      <section key="watch" class="watch" aria-label={t('watched')}>
        <Watchlist current={instrument.instrument_id} />
      </section>
    </div>
  )
}

interface Props {
  instrument: Instrument
  day: TradingDay | undefined
}

function Workspace({ instrument, day }: Props) {
  const id = instrument.instrument_id
  const step = instrument.price_tick
  useLayoutEffect(() => {
    rememberInstrument(id)
    switchTicket(id)
    scrollTo(0, 0) // on a phone, Buy and Sell would otherwise show without the contract's name
  }, [id])
  useEffect(() => watchTicks([id]), [id])
  const { data: fresh } = useQuery<Instrument>(`/api/market/instrument/${id}`, PHASE_MS)
  useEffect(() => {
    if (fresh) updateInstruments([fresh])
  }, [fresh])
  const own = useMemo(() => workingOrders.value.filter((one) => one.instrument_id === id), [workingOrders.value, id])
  const canClick = oneKeyOrders.value && account.value && hasPermission('Trade')
  return (
    <>
      <section class="top" aria-label={id}>
        <Head instrument={instrument} day={day} />
      </section>
      <section class="graph">
        <ChartPanel instrument={instrument} day={day} />
      </section>
      <section class="book">
        {account.value && <Holding instrument={instrument} />}
        {canClick && (
          <label class={clickLadder.value ? 'one-key on' : 'one-key'}>
            <input
              type="checkbox"
              checked={clickLadder.value}
              onChange={(e) => {
                clickLadder.value = e.currentTarget.checked
              }}
            />
            {t('priceLadder')}
          </label>
        )}
        {canClick && clickLadder.value ? (
          <ClickLadder instrument={instrument} orders={own} />
        ) : (
          <>
            <Ladder
              instrument={id}
              tick={step}
              from={instrument.pre_settlement ?? 0}
              levels={5}
              orders={own}
              pick={(to) => {
                fixedPrice.value = to
                picked.value = true
              }}
            />
            <Tape instrument={id} tick={step} />
          </>
        )}
      </section>
      {token.value && (
        <>
          <section class="deal">
            {account.value ? <Ticket instrument={instrument} /> : ready.value ? <NoAccount /> : null}
          </section>
          <section class="own">
            <OfAccount>
              <AccountPanel instrument={instrument} />
            </OfAccount>
          </section>
          <Shortcuts instrument={instrument} />
        </>
      )}
    </>
  )
}

function Head({ instrument, day }: Props) {
  const now = tick(instrument.instrument_id).value
  const { price_tick: step } = instrument
  const at = now?.last_price ?? instrument.last_price ?? 0
  const from = instrument.pre_settlement ?? now?.pre_close ?? at
  const change = at - from
  const limit =
    at >= (instrument.upper_limit ?? Infinity)
      ? 'limitUp'
      : at <= (instrument.lower_limit ?? 0)
        ? 'limitDown'
        : undefined
  const figure = (word: Word, value: string, tone = '') => (
    <div>
      <dt>{t(word)}</dt>
      <dd class={tone}>{value}</dd>
    </div>
  )
  const successor = hasEnded(instrument) && mainOf(instrument)
  const by = (value: number | null | undefined) => trend(value ? value - from : 0)
  return (
    <>
      <h1>
        <b>{instrument.instrument_id}</b> {instrumentName(instrument)}
        <MainMark id={instrument.instrument_id} />
        {instrument.simulated && (
          <em class="simulated" title={t('aboutSimulated')}>
            {t('simulated')}
          </em>
        )}
      </h1>
      <p class={`last ${trend(change)}`}>
        <b>{asPrice(at, step)}</b> {signed(asPrice(change, step), change)}{' '}
        {signed(percent(from ? change / from : 0), change)}
        {limit && <em class="limit">{t(limit)}</em>}
      </p>
      <Phase instrument={instrument} day={day} />
      {successor && <a href={href('trade', successor)}>{t('goToMain', successor)}</a>}
      <dl class="figures">
        {figure('open', asPrice(now?.open ?? instrument.open, step), by(now?.open ?? instrument.open))}
        {figure('dayHigh', asPrice(now?.high ?? instrument.high, step), by(now?.high ?? instrument.high))}
        {figure('dayLow', asPrice(now?.low ?? instrument.low, step), by(now?.low ?? instrument.low))}
        {figure('average', asPrice(now?.average_price ?? instrument.average_price, step))}
        {figure('dayVolume', integer(now?.volume ?? instrument.volume))}
        {figure('openInterest', integer(now?.open_interest ?? instrument.open_interest))}
        {figure('preSettlement', asPrice(instrument.pre_settlement, step))}
        {figure('upperLimit', asPrice(instrument.upper_limit, step), 'up')}
        {figure('lowerLimit', asPrice(instrument.lower_limit, step), 'down')}
        {instrument.expiry_day && figure('expires', instrument.expiry_day)}
      </dl>
    </>
  )
}

/** Trading phase, the time of its next change, and the indicative price during an auction. */
function Phase({ instrument, day }: Props) {
  const auction = instrument.phase.startsWith('auction')
  const { data: match } = useQuery<{ auction_price: number | null; matched_volume: number; surplus: number }>(
    auction ? `/api/market/auction/${instrument.instrument_id}` : undefined,
    1_000,
  )
  const now = useRef(day?.trading_day)
  useEffect(() => {
    if (now.current && day && day.trading_day !== now.current) void reload()
    if (day) now.current = day.trading_day
  }, [day?.trading_day])
  const until = day?.calendars.find((one) => one.calendar_id === instrument.calendar)?.next_change_ns
  if (connection.value === 'lost' || connection.value === 'elsewhere')
    return (
      <p class="phase wrong">
        <span class="dot" /> {t('stalePrices')}
      </p>
    )
  return (
    <p class="phase">
      <span class={`dot ${instrument.phase}`} /> {phaseName(instrument)}
      {until && instrument.status === 'active' ? (
        <small>
          {' '}
          {t('until')} {formatTime(until).slice(0, 5)}
        </small>
      ) : null}
      {day?.trading_day && (
        <small class="day">
          {' '}
          · {t('tradingDay')} {day.trading_day}
        </small>
      )}
      {match?.auction_price != null && (
        <b>
          {' '}
          {t('indicative')} {asPrice(match.auction_price, instrument.price_tick)} × {match.matched_volume}
        </b>
      )}
    </p>
  )
}
