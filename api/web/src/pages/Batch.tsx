/** Batch orders: the server parses a table, its rows are previewed in order, and then all are sent in one request. */
import { useRef } from 'preact/hooks'
import type { OrderTable } from '../core/api'
import { forgetSentRows, isToSend, previewRows, sendRows, sentRows, statusOf, summaryOf, type Row } from '../core/batch'
import { confirmOrStop } from '../core/questions'
import { clearFilters } from '../core/route'
import { call } from '../core/session'
import { account, accountSignal } from '../core/state'
import { base64, describe } from '../core/tables'
import { confirmAbove } from '../core/ticket'
import { orderSide, t } from '../core/words'
import { Button } from '../parts/Button'
import { ActionOutput, useAction } from '../parts/Action'
import { accountTitle } from '../parts/ContestBar'
import { Page } from '../parts/Layout'
import { List } from '../parts/List'

interface Preview {
  account_id: string
  table: OrderTable
  rows: Row[]
  marketConfirmed?: boolean
}

const TONES = { ready: '', depends: 'high', rejected: 'wrong', unknown: 'high', sent: 'dim' }

// The table and its results stay while the user looks at another page.
const draft = accountSignal<string | File>('')
const lastPreview = accountSignal<Preview | undefined>(undefined)

export default function Batch() {
  const action = useAction()
  const picker = useRef<HTMLInputElement>(null)
  const id = account.value!.account_id
  const source = draft.value
  const shown = lastPreview.value?.account_id === id ? lastPreview.value : undefined
  const { table, rows = [], marketConfirmed = false } = shown ?? {}
  const toSend = rows.filter(isToSend)
  const unpriced = (table?.orders ?? [])
    .filter(({ line, price_missing }) => price_missing && toSend.some((row) => row.line === line))
    .map(({ line }) => line)
  const change = (next: string | File) => {
    draft.value = next
    lastPreview.value = undefined
    action.clear()
  }
  const startAnew = () => {
    forgetSentRows(id)
    change('')
  }
  const preview = async (ignore_columns: string[]) => {
    lastPreview.value = undefined
    clearFilters() // they would hide rows that "Send all" sends
    const content = typeof source === 'string' ? { text: source } : { file: await base64(source) }
    const table = await call<OrderTable>('POST', '/api/order/read-table', { ...content, ignore_columns })
    const rows = await previewRows(id, table.orders)
    lastPreview.value = { account_id: id, table, rows }
    if (table.problems.length) throw new Error(t('fixTable'))
    return summaryOf(id, rows)
  }
  const send = async () => {
    const large = toSend.filter(({ terms }) => terms.volume > confirmAbove.value).map(({ line }) => line)
    if (large.length) confirmOrStop(t('confirmLargeRows', confirmAbove.value, large.join(', ')))
    return sendRows(id, rows, (rows) => (lastPreview.value = { ...shown!, rows }))
  }
  return (
    <Page title="batch" about={accountTitle(id)}>
      <p class="dim">{t('aboutBatch')}</p>
      <textarea
        class="sql"
        rows={8}
        aria-label={t('table')}
        disabled={action.busy}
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
        <button type="button" class="quiet" disabled={action.busy} onClick={() => picker.current?.click()}>
          {t('file')}
          {typeof source !== 'string' && `: ${source.name}`}
        </button>
        <Button
          label={action.busy ? 'working' : 'preview'}
          disabled={action.busy || !source}
          onClick={() => action.run(() => preview([]))}
        />
        <button
          type="button"
          class="main"
          disabled={action.busy || !toSend.length || (unpriced.length > 0 && !marketConfirmed)}
          onClick={() => action.run(send)}
        >
          {t('sendAll')}
        </button>
        {sentRows(id).length > 0 && <Button label="newBatch" disabled={action.busy} onClick={startAnew} />}
        <ActionOutput {...action} />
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
          <button
            type="button"
            class="quiet"
            disabled={action.busy}
            onClick={() => action.run(() => preview(table.unknown_columns))}
          >
            {t('ignoreColumns')} {table.unknown_columns.join(', ')}
          </button>
        </div>
      )}
      {unpriced.length > 0 && (
        <label class="ends high">
          <input
            type="checkbox"
            checked={marketConfirmed}
            onChange={(e) => (lastPreview.value = { ...shown!, marketConfirmed: e.currentTarget.checked })}
          />
          {t('confirmMarket')} {unpriced.join(', ')}
        </label>
      )}
      {rows.length > 0 && (
        <List
          name="batch"
          rows={rows}
          id={(one) => String(one.line)}
          columns={[
            { title: 'row', of: (o) => o.line },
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
            { title: 'status', of: statusOf, tone: (o) => TONES[o.state] },
          ]}
        />
      )}
    </Page>
  )
}
