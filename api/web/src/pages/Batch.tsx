/** Batch orders: the server parses a table, each order is previewed with a dry run, then all are sent in one request. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { BatchResult, DryRun, OrderTable } from '../core/api'
import { money } from '../core/format'
import { ApiError, NoResponse, call, newId } from '../core/session'
import { account } from '../core/state'
import { base64, describe } from '../core/tables'
import type { Terms } from '../core/trading'
import { orderStatus } from '../core/trading'
import { orderSide, t } from '../core/words'
import { accountTitle } from '../parts/ContestBar'
import { Page } from '../parts/Layout'
import { List } from '../parts/List'

interface Planned {
  row: number
  terms: Terms & { client_order_id: string }
  state: string
  isError: boolean
}

const IDLE = { busy: false, message: '', isError: false, tried: false }

function plan({ line, instrument_id, direction, offset, volume, price }: OrderTable['orders'][number]): Planned {
  const terms = {
    instrument_id,
    direction,
    offset,
    volume,
    ...(price === null ? { price_type: 'MARKET' } : { price }),
  } as Terms
  return { row: line, terms: { ...terms, client_order_id: newId() }, state: '', isError: false }
}

export default function Batch() {
  const [source, setSource] = useState<string | File>('')
  const [table, setTable] = useState<OrderTable>()
  const [planned, show] = useState<Planned[]>([])
  const [marketConfirmed, confirmMarket] = useState(false)
  const [state, set] = useState(IDLE)
  const picker = useRef<HTMLInputElement>(null)
  const id = account.value?.account_id
  const unpriced = table?.orders.filter((one) => one.price_missing).map((one) => one.line) ?? []
  const reset = () => {
    setTable(undefined)
    show([])
    confirmMarket(false)
  }
  const change = (next: string | File) => {
    setSource(next)
    reset()
    set(IDLE)
  }
  const work = (task: () => Promise<string>, tried: boolean) => async () => {
    set({ ...IDLE, busy: true })
    try {
      set({ ...IDLE, message: await task(), tried })
    } catch (error) {
      set({ ...IDLE, message: (error as Error).message, isError: true, tried: !tried && error instanceof NoResponse })
    } // sending again reuses the idempotency keys
  }
  useLayoutEffect(() => change(source), [id]) // a preview holds for one account
  const preview = (ignore_columns: string[]) =>
    work(async () => {
      reset()
      const content = typeof source === 'string' ? { text: source } : { file: await base64(source) }
      const read = await call<OrderTable>('POST', '/api/order/read-table', { ...content, ignore_columns })
      setTable(read)
      if (read.problems.length) throw new Error(t('fixTable'))
      const orders = read.orders.map(plan)
      let margin = 0
      for (const order of orders) {
        try {
          const run = await call<DryRun>('POST', '/api/order/submit?dry_run=true', { account_id: id, ...order.terms })
          margin += run.margin
          order.state = `${t('margin')} ${money(run.margin)}, ${t('fee')} ${money(run.commission)}`
        } catch (error) {
          order.state = (error as Error).message
          order.isError = true
        }
      }
      show(orders)
      return `${t('rows', orders.length)}, ${t('margin')} ${money(margin)}. ${t('notSentYet')}`
    }, true)
  const send = work(async () => {
    const { results, success_count, failed_count } = await call<BatchResult>('POST', '/api/order/batch', {
      account_id: id,
      orders: planned.map((one) => one.terms),
    })
    show(
      planned.map((one, i) => {
        const { data, error } = results[i]!
        return {
          ...one,
          isError: !data,
          state: data ? `${data.order_id} ${orderStatus(one.terms, data)}` : error ? new ApiError(error).message : '',
        }
      }),
    )
    if (results.some(({ error }) => error?.outcome === 'unknown')) throw new NoResponse(t('unknownOrderOutcome'))
    return `${t('sent')}: ${success_count}; ${t('rejected')}: ${failed_count}`
  }, false)
  return (
    <Page title="batch" about={accountTitle(id)}>
      <p class="dim">{t('aboutBatch')}</p>
      <textarea
        class="sql"
        rows={8}
        aria-label={t('table')}
        disabled={state.busy}
        placeholder={
          typeof source === 'string' ? '合约\t买卖\t开平\t手数\t价格\ncu2702\t买\t开\t1\t70000' : source.name
        }
        value={typeof source === 'string' ? source : ''}
        onInput={(e) => change(e.currentTarget.value)}
      />
      <div class="ends">
        <input
          ref={picker}
          type="file"
          accept=".csv,.tsv,.txt"
          onChange={(e) => {
            const file = e.currentTarget.files?.[0]
            if (file) change(file)
            e.currentTarget.value = ''
          }}
        />
        <button type="button" class="quiet" disabled={state.busy} onClick={() => picker.current?.click()}>
          {t('file')}
          {typeof source !== 'string' && `: ${source.name}`}
        </button>
        <button type="button" class="quiet" disabled={state.busy || !source || !id} onClick={preview([])}>
          {t(state.busy ? 'working' : 'preview')}
        </button>
        <button
          type="button"
          class="main"
          disabled={state.busy || !state.tried || !planned.length || (unpriced.length > 0 && !marketConfirmed)}
          onClick={send}
        >
          {t('sendAll')}
        </button>
        <output role={state.isError ? 'alert' : 'status'} class={state.isError ? 'wrong' : ''}>
          {state.message}
        </output>
      </div>
      {table && table.problems.length + table.warnings.length > 0 && (
        <ul>
          {table.problems.map((one, i) => (
            <li key={i} class="wrong">
              {describe(one)}
            </li>
          ))}
          {table.warnings.map((one, i) => (
            <li key={`warning ${i}`} class="dim">
              {describe(one)}
            </li>
          ))}
        </ul>
      )}
      {table && table.unknown_columns.length > 0 && (
        <div class="ends">
          <button type="button" class="quiet" disabled={state.busy} onClick={preview(table.unknown_columns)}>
            {t('ignoreColumns')} {table.unknown_columns.join(', ')}
          </button>
        </div>
      )}
      {unpriced.length > 0 && state.tried && (
        <label class="ends high">
          <input type="checkbox" checked={marketConfirmed} onChange={(e) => confirmMarket(e.currentTarget.checked)} />
          {t('confirmMarket')} {unpriced.join(', ')}
        </label>
      )}
      {planned.length > 0 && (
        <List
          name="batch"
          rows={planned}
          id={(one) => String(one.row)}
          columns={[
            { title: 'row', of: (o) => o.row },
            { title: 'instrument', of: (o) => o.terms.instrument_id },
            {
              title: 'side',
              of: (o) => orderSide(o.terms),
              tone: (o) => (o.terms.direction === 'BUY' ? 'up' : 'down'),
            },
            { title: 'volume', of: (o) => o.terms.volume },
            {
              title: 'price',
              of: (o) => o.terms.price,
              show: (o) => o.terms.price ?? t('marketOrder'),
              tone: (o) => (o.terms.price === undefined ? 'high' : ''),
            },
            { title: 'status', of: (o) => o.state, tone: (o) => (o.isError ? 'wrong' : '') },
          ]}
        />
      )}
    </Page>
  )
}
