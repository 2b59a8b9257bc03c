/** The terminal's account panel: positions, orders, trades and funds, and the guide to the first order. */
import { useEffect, useRef } from 'preact/hooks'
import type { Instrument } from '../core/api'
import { pendingConditionals } from '../core/conditionals'
import { money, percent, signed, trend } from '../core/format'
import { account, funds, hasPermission, heldPositions, orders, ready, trades, workingOrders, me } from '../core/state'
import { privateSignal, preference, demoLoginOf } from '../core/storage'
import { picked } from '../core/ticket'
import { sides } from '../core/trading'
import { t, type Word } from '../core/words'
import { Button } from './Button'
import { CancelAll, CloseAll, Orders, Positions, RECENT_TRADES } from './AccountTables'
import { Conditionals } from './Conditionals'
import { List } from './List'

const TABS = ['positions', 'workingOrders', 'conditional', 'trades', 'finished'] as const
const ROWS = 100 // the Orders and Trades pages have the rest
const WIDE = '(width >= 1080px)' // a narrower page shows all rows, and would itself scroll
const tab = privateSignal<(typeof TABS)[number]>('positions')
const enlarged = preference('enlarged', false)
const guided = preference('guided', false)

export function AccountPanel({ instrument }: { instrument: Instrument }) {
  const rows = useRevealedPosition(instrument.instrument_id)
  const mine = (one: { account_id: string }) => one.account_id === account.value?.account_id
  const counts: Partial<Record<Word, number>> = {
    positions: sides(heldPositions.value).length,
    workingOrders: workingOrders.value.length,
    conditional: pendingConditionals.value.length,
  }
  return (
    <>
      <div class="tabs">
        <div role="tablist">
          {TABS.map((one) => (
            <button
              key={one}
              type="button"
              role="tab"
              aria-selected={tab.value === one}
              onClick={() => {
                tab.value = one
              }}
            >
              {t(one)}
              {counts[one] ? ` ${counts[one]}` : ''}
            </button>
          ))}
        </div>
        {tab.value === 'positions' ? <CloseAll /> : tab.value === 'workingOrders' && <CancelAll />}
        <Funds />
        <button
          type="button"
          class="quiet enlarge"
          aria-pressed={enlarged.value}
          aria-label={t('enlargeList')}
          title={t('enlargeList')}
          onClick={() => {
            enlarged.value = !enlarged.value
          }}
        >
          {enlarged.value ? '▼' : '▲'}
        </button>
      </div>
      <div class="rows" ref={rows}>
        {tab.value === 'positions' ? (
          <Positions rows={heldPositions.value} />
        ) : tab.value === 'workingOrders' ? (
          <Orders rows={workingOrders.value} />
        ) : tab.value === 'conditional' ? (
          <Conditionals instrument={instrument} />
        ) : tab.value === 'trades' ? (
          <List
            name="trades"
            rows={trades.value.filter(mine).slice(0, ROWS)}
            columns={RECENT_TRADES}
            id={(o) => o.trade_id + o.order_id}
            small
          />
        ) : (
          <Orders
            rows={[...orders.value.values()]
              .filter((one) => one.qifi_status !== 'ALIVE' && mine(one))
              .reverse()
              .slice(0, ROWS)}
          />
        )}
        {ready.value && account.value && hasPermission('Trade') && <Guide hidden={tab.value === 'conditional'} />}
      </div>
    </>
  )
}

/**
 * Scroll the list to the position that has just grown, or at first to that of `current`. Return a ref for the list's parent.
 * Nothing moves under the pointer, where a click could then close the wrong position.
 */
function useRevealedPosition(current: string) {
  const parent = useRef<HTMLDivElement>(null)
  const shown = sides(heldPositions.value)
  const lots = new Map(shown.map((one) => [one.position.instrument_id + one.side, one.volume]))
  const before = useRef<typeof lots>(undefined)
  useEffect(() => {
    const known = before.current
    before.current = lots
    const grown = known ? [...lots].findIndex(([key, volume]) => volume > (known.get(key) ?? 0)) : -1
    const isFirst = !known?.size
    const at = isFirst ? shown.findIndex((one) => one.position.instrument_id === current) : grown
    const row = parent.current!.querySelectorAll('tbody tr')[at]
    if (tab.value !== 'positions') before.current = undefined
    else if (row && matchMedia(WIDE).matches && (isFirst || !row.closest('tbody:hover')))
      row.scrollIntoView({ block: 'nearest' })
  }, [[...lots].join(), tab.value])
  return parent
}

function Funds() {
  const now = funds.value
  if (!now) return null
  const profit = now.position_profit + now.close_profit
  return (
    <dl class="funds">
      <div>
        <dt>{t('balance')}</dt>
        <dd>{money(now.balance)}</dd>
      </div>
      <div>
        <dt>{t('available')}</dt>
        <dd>{money(now.available)}</dd>
      </div>
      <div>
        <dt>{t('profitToday')}</dt>
        <dd class={trend(profit)}>{signed(money(profit), profit)}</dd>
      </div>
      <div>
        <dt>{t('riskRatio')}</dt>
        <dd class={now.risk > 0.8 ? 'wrong' : ''}>{percent(now.risk)}</dd>
      </div>
    </dl>
  )
}

/** Step-by-step guide to the first order. It goes for good with that order, or when it is dismissed. */
function Guide({ hidden }: { hidden: boolean }) {
  const isOver = guided.value || orders.value.size > 0 || trades.value.length > 0 || heldPositions.value.length > 0
  useEffect(() => {
    if (isOver) guided.value = true
  }, [isOver])
  if (isOver || hidden) return null
  const visitor = demoLoginOf(me.value?.username)
  return (
    <aside class="guide" aria-label={t('firstSteps')}>
      <div class="ends">
        <h2>{t('firstSteps')}</h2>
        {visitor && (
          <p class="dim">
            {t('demoUsername')}: <b>{visitor.username}</b> <a href="#/me">{t('password')}</a>
          </p>
        )}
        <a href="#/words">{t('glossary')}</a>
        <Button label="gotIt" onClick={() => (guided.value = true)} />
      </div>
      <ol>
        <li class={picked.value ? 'done' : ''}>{t('stepPrice')}</li>
        <li>{t('stepBuy')}</li>
        <li>{t('stepSee')}</li>
      </ol>
    </aside>
  )
}
