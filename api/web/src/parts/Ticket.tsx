/** Order ticket. Each button lists the orders that it sends, and a dry run shows their margin and fees. */
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Instrument } from '../core/api'
import { keyLabel, keyOf, oneKeyOrders, searchedContract } from '../core/keys'
import { money, percent, price as formatPrice } from '../core/format'
import { lastResult } from '../core/results'
import { ApiError } from '../core/session'
import { account, hasPermission, orders } from '../core/state'
import {
  KINDS,
  LOTS,
  OFFSETS,
  PRICE_MODES,
  bracketTicks,
  closableLots,
  fixedPrice,
  followBook,
  kind,
  offset,
  opposedLots,
  parts,
  plan,
  priceMode,
  send,
  throughTicks,
  volume,
  warningOf,
} from '../core/ticket'
import { describeOrder, dryRun, type Direction, type Terms } from '../core/trading'
import { orderSide, t } from '../core/words'
import { NumberInput } from './NumberInput'

const TYPING_MS = 250 // delay of the dry run after an edit
const FOLLOWING_MS = 1_500 // the shortest interval between dry runs while only the market moves

/** Return the live status of the last orders, or else the last message. */
function outcome(): string {
  const found = lastResult.value.orders?.map((id) => orders.value.get(id))
  return found?.every((one) => one !== undefined)
    ? found.map((one) => describeOrder(one, one)).join('\n')
    : lastResult.value.text
}

interface Cost {
  margin?: number
  fee?: number
  available?: number
  most?: number
  ratio?: number | null
  warning?: string
  reason?: string
}

/** Dry-run orders and add up their cost. `most` is the largest volume that the last of them could have. */
async function costOf(account_id: string, planned: Terms[]): Promise<Cost> {
  const cost = { margin: 0, fee: 0, available: 0, most: 0 }
  try {
    for (const order of planned) {
      const run = await dryRun(account_id, order)
      Object.assign(cost, {
        margin: cost.margin + run.margin,
        fee: cost.fee + run.commission,
        available: run.available,
        most: run.max_volume,
      })
      // After a close, the dry run of the opening part would still count the closed lots.
      if (planned.length === 1) Object.assign(cost, { ratio: run.risk_ratio, warning: warningOf(run) })
    }
    return cost
  } catch (error) {
    return {
      reason: (error as Error).message,
      most: error instanceof ApiError ? (error.body.details as { max_volume?: number }).max_volume : undefined,
    }
  }
}

/** Return the orders that one button would send, and their cost. */
function usePreview(instrument: Instrument, direction: Direction): { planned: Terms[]; cost: Cost } {
  let [planned, invalid]: [Terms[], string] = [[], '']
  try {
    planned = plan(instrument, direction)
  } catch (error) {
    invalid = (error as Error).message
  }
  const { account_id, margin, frozen_margin, static_balance } = account.value!
  const edited = [
    account_id,
    parts(instrument, direction).map((one) => [one.offset, one.volume]),
    fixedPrice.value,
    priceMode.value,
    kind.value,
    instrument.phase,
    invalid,
    t('fee'),
  ].join()
  const moved = [planned[0]?.price, margin, frozen_margin, static_balance].join()
  const [shown, show] = useState<{ edited?: string; cost: Cost }>({ cost: {} })
  const last = useRef({ edited: '', at: 0, request: 0 })
  useEffect(() => {
    if (invalid || !hasPermission('Trade')) return
    const timer = setTimeout(
      () => {
        const { request } = (last.current = { edited, at: Date.now(), request: last.current.request + 1 })
        void costOf(account_id, planned).then((cost) => request === last.current.request && show({ edited, cost }))
      },
      last.current.edited === edited ? last.current.at + FOLLOWING_MS - Date.now() : TYPING_MS,
    )
    return () => clearTimeout(timer)
  }, [edited, last.current.edited === edited && moved])
  return { planned, cost: invalid ? { reason: invalid } : shown.edited === edited ? shown.cost : {} }
}

export function Ticket({ instrument }: { instrument: Instrument }) {
  const [side, setSide] = useState<Direction>('BUY') // the button whose cost is shown
  const closesLong = offset.value !== 'OPEN' && opposedLots(instrument, 'SELL') > 0
  useEffect(() => setSide(closesLong ? 'SELL' : 'BUY'), [closesLong])
  const form = useRef<HTMLFormElement>(null)
  useLayoutEffect(() => {
    if (searchedContract.value !== instrument.instrument_id) return
    searchedContract.value = undefined
    // The form takes the focus: a field would take the shortcuts' keys, and a button would trade on a second Enter.
    if (document.activeElement === document.body) form.current!.focus({ preventScroll: true })
  }, [searchedContract.value])
  const previews = { BUY: usePreview(instrument, 'BUY'), SELL: usePreview(instrument, 'SELL') }
  const { cost, planned } = previews[side]
  const step = instrument.price_tick
  const atMarket = kind.value === 'market'
  const modeName = (mode: (typeof PRICE_MODES)[number]) => t(mode, throughTicks.value)
  const button = (direction: Direction) => {
    const order = previews[direction].planned[0]
    return (
      <button
        type="button"
        class={direction.toLowerCase()}
        disabled={!hasPermission('Trade')}
        onPointerEnter={() => setSide(direction)}
        onFocus={() => setSide(direction)}
        onClick={(e) => {
          if (e.detail) e.currentTarget.blur()
          void send(instrument, direction)
        }}
      >
        {parts(instrument, direction).map((part) => (
          <span key={part.offset}>
            {orderSide({ direction, ...part })} {part.volume || ''}{' '}
          </span>
        ))}
        <span>
          <b>{atMarket ? t('marketOrder') : formatPrice(order?.price, step)}</b>{' '}
          {oneKeyOrders.value && <kbd>{keyLabel(keyOf(direction === 'BUY' ? 'buy' : 'sell'))}</kbd>}
        </span>
      </button>
    )
  }
  const maximum = (direction: Direction) => {
    const closes = offset.value === 'AUTO' && opposedLots(instrument, direction) > 0
    const most = closes ? closableLots(instrument, direction) : previews[direction].cost.most
    return (
      <button
        type="button"
        class={`quiet most ${direction}`}
        disabled={!most}
        onClick={() => {
          volume.value = most!
        }}
      >
        {t(closes || offset.value.startsWith('CLOSE') ? 'maxClose' : 'maxOpen', most ?? '–')}
      </button>
    )
  }
  const ticks = (name: keyof typeof bracketTicks) => (
    <label>
      {t(`${name}_ticks`)}
      <NumberInput
        id={name}
        value={bracketTicks[name].value}
        placeholder={t('optional')}
        disabled={offset.value.startsWith('CLOSE')}
        set={(value) => {
          bracketTicks[name].value = value
        }}
      />
    </label>
  )
  const opening = planned.at(-1)
  const row = (name: Parameters<typeof t>[0], value: string) => (
    <>
      <dt>{t(name)}</dt>
      <dd>{value}</dd>
    </>
  )
  return (
    <form ref={form} class="ticket" tabIndex={-1} aria-label={t('ticket')} onSubmit={(e) => e.preventDefault()}>
      <OneKeySwitch />
      <div class="choice" role="group" aria-label={t('offset')}>
        {OFFSETS.map((one) => (
          <button
            key={one}
            type="button"
            title={one === 'AUTO' ? t('aboutAuto') : undefined}
            aria-pressed={offset.value === one}
            onClick={() => {
              offset.value = one
            }}
          >
            {t(one)}
          </button>
        ))}
      </div>
      <select
        aria-label={t('orderType')}
        value={kind.value}
        onChange={(e) => {
          kind.value = e.currentTarget.value as keyof typeof KINDS
        }}
      >
        {(Object.keys(KINDS) as (keyof typeof KINDS)[]).map((one) => (
          <option key={one} value={one}>
            {t(one === 'market' ? 'marketOrder' : one)}
          </option>
        ))}
      </select>
      <div class="choice" role="group" aria-label={t('priceMode')}>
        {PRICE_MODES.map((one) => (
          <button
            key={one}
            type="button"
            title={t(`about_${one}`)}
            disabled={atMarket}
            aria-pressed={!atMarket && fixedPrice.value === undefined && priceMode.value === one}
            onClick={() => followBook(one)}
          >
            {modeName(one)}
          </button>
        ))}
      </div>
      <label>
        {t('price')}
        <NumberInput
          id="price"
          arrows={false} // they are shortcuts, which move the price by ticks
          disabled={atMarket}
          value={atMarket ? undefined : fixedPrice.value}
          placeholder={atMarket ? t('marketOrder') : modeName(priceMode.value)}
          set={(value) => {
            fixedPrice.value = value
          }}
        />
      </label>
      <label>
        {t('volume')}
        <NumberInput
          id="volume"
          value={volume.value}
          set={(value) => {
            volume.value = value ?? NaN
          }}
        />
      </label>
      <div class="lots">
        {LOTS.map((lots) => (
          <button
            key={lots}
            type="button"
            aria-pressed={volume.value === lots}
            onClick={() => {
              volume.value = lots
            }}
          >
            {lots}
          </button>
        ))}
      </div>
      {ticks('stop_loss')}
      {ticks('take_profit')}
      {button('BUY')}
      {button('SELL')}
      {maximum('BUY')}
      {maximum('SELL')}
      <output
        id="result"
        role={lastResult.value.isError ? 'alert' : 'status'}
        class={lastResult.value.isError ? 'wrong' : ''}
      >
        {outcome()}
      </output>
      <dl class="cost">
        <dt class={`wide ${side === 'BUY' ? 'up' : 'down'}`}>{t(side === 'BUY' ? 'ifBought' : 'ifSold')}</dt>
        {opening?.stop_loss !== undefined && row('STOP_LOSS', formatPrice(opening.stop_loss, step))}
        {opening?.take_profit !== undefined && row('TAKE_PROFIT', formatPrice(opening.take_profit, step))}
        {cost.fee !== undefined && row('fee', money(cost.fee))}
        {cost.margin ? (
          <>
            {row('margin', money(cost.margin))}
            {row('availableAfter', money(cost.available! - cost.margin - cost.fee!))}
          </>
        ) : null}
        {!!cost.ratio && row('ratioAfter', percent(cost.ratio))}
        {cost.warning && <dd class="wide wrong">{cost.warning}</dd>}
        {cost.reason && cost.reason !== lastResult.value.text && <dd class="wide wrong">{cost.reason}</dd>}
      </dl>
    </form>
  )
}

export function OneKeySwitch() {
  const on = oneKeyOrders.value
  return (
    <label class={on ? 'one-key on' : 'one-key'} title={t('aboutOneKey')}>
      <input
        type="checkbox"
        checked={on}
        onChange={(e) => {
          oneKeyOrders.value = e.currentTarget.checked
        }}
      />
      {t(on ? 'oneKeyOn' : 'oneKey')}
    </label>
  )
}
