/** One-click price ladder. Its prices stay in place while the market moves, so a click never hits another price. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Instrument, Order } from '../core/api'
import { price as formatPrice } from '../core/format'
import { runAction } from '../core/results'
import { lastPrice } from '../core/state'
import { offset, send, volume } from '../core/ticket'
import { cancelOrders, roundToTick, type Direction } from '../core/trading'
import { t } from '../core/words'
import { Button } from './Button'
import { useBook } from './Ladder'

const TICKS = 30 // rows on each side of the centre

export function ClickLadder({ instrument, orders }: { instrument: Instrument; orders: Order[] }) {
  const { instrument_id: id, price_tick: step } = instrument
  const book = useBook(id)
  const last = lastPrice(id)
  const [centre, setCentre] = useState({ price: last })
  const box = useRef<HTMLDivElement>(null)
  useLayoutEffect(() => {
    const rows = box.current!
    rows.scrollTop = (rows.scrollHeight - rows.clientHeight) / 2
  }, [centre])
  const cells = (direction: Direction, price: number) => {
    const [side, shown] = [direction === 'BUY' ? 'buy' : 'sell', formatPrice(price, step)] as const
    const own = orders.filter((one) => one.direction === direction && one.price === price)
    const lots = own.reduce((sum, one) => sum + one.volume_left, 0)
    return [
      lots ? (
        <button
          type="button"
          class="once mine"
          title={t('cancelAt', lots, shown)}
          aria-label={t('cancelAt', lots, shown)}
          onClick={() => runAction(() => cancelOrders(own))}
        >
          {lots}×
        </button>
      ) : (
        <span />
      ),
      <button
        type="button"
        class={`once ${direction}`}
        tabIndex={-1}
        title={t(`${side}At`, volume.value, shown)}
        aria-label={t(`${side}At`, volume.value, shown)}
        disabled={price <= 0 || price < (instrument.lower_limit ?? 0) || price > (instrument.upper_limit ?? Infinity)}
        onClick={(e) => {
          e.currentTarget.blur()
          void send(instrument, direction, offset.value, price)
        }}
      >
        {book[direction === 'BUY' ? 'bids' : 'asks'].find((level) => level.price === price)?.volume}
      </button>,
    ]
  }
  return (
    <>
      <p class="rungs-head">
        <span class="up">{t('buy')}</span>
        <Button label="centreLadder" onClick={() => setCentre({ price: last })} />
        <span class="down">{t('sell')}</span>
      </p>
      <div ref={box} class="rungs" role="group" tabIndex={0} aria-label={t('priceLadder')}>
        {Array.from({ length: 2 * TICKS + 1 }, (_, row) => {
          const price = roundToTick(centre.price + (TICKS - row) * step, step)
          return (
            <div key={price}>
              {cells('BUY', price)}
              <b aria-current={price === last}>{price > 0 && formatPrice(price, step)}</b>
              {cells('SELL', price).reverse()}
            </div>
          )
        })}
      </div>
    </>
  )
}
