/** SQL queries on the history. */
import { useState } from 'preact/hooks'
import type { QueryResult } from '../core/api'
import { integer, ms } from '../core/format'
import { clearFilters } from '../core/route'
import { call, download } from '../core/session'
import { t, type Word } from '../core/words'
import { Page } from '../parts/Layout'
import { List, type Column } from '../parts/List'

const EXAMPLE =
  'SELECT instrument_id, COUNT(*) AS trades, SUM(volume) AS lots FROM trades GROUP BY instrument_id ORDER BY lots DESC'
const TABLES = 'trades, quotes, books, klines, settlements, orders, fills, positions, funds, equity, statements'

type Value = string | number | boolean | null | Value[]

interface Row {
  number: number
  values: Value[]
}

/** Return a value as one cell. A list's items get spaces between them, as in the exchange's own CSV file. */
function cellOf(value: Value | undefined) {
  if (Array.isArray(value)) return value.join(' ')
  return typeof value === 'boolean' ? String(value) : value
}

export default function Query() {
  const [text, write] = useState(sessionStorage.getItem('sql') ?? EXAMPLE)
  const [response, show] = useState<{ result?: QueryResult; error?: string; busy?: boolean; notes?: string[] }>({})
  const request = { query_type: { Sql: { query: text } } }
  const run = async () => {
    sessionStorage.setItem('sql', text)
    show({ busy: true })
    clearFilters()
    try {
      show({ result: await call<QueryResult>('POST', '/api/data/query?big_integers=text', request) })
    } catch (error) {
      show({ error: (error as Error).message })
    }
  }
  const file = (format: string) =>
    download(`/api/data/export?format=${format}`, `query.${format}`, request)
      .then((notes) => show((shown) => ({ result: shown.result, notes })))
      .catch((error: Error) => show((shown) => ({ result: shown.result, error: error.message })))
  const columns = (response.result?.columns ?? []).map((name, at): Column<Row> => ({
    title: name as Word,
    plain: true,
    of: ({ values }) => cellOf(values[at]),
  }))
  const rows = ((response.result?.data ?? []) as unknown as Value[][]).map((values, number) => ({ values, number }))
  return (
    <Page title="query">
      <p class="dim">
        {t('tables')}: {TABLES}
      </p>
      <textarea
        class="sql"
        rows={5}
        spellcheck={false}
        aria-label="SQL"
        value={text}
        onInput={(e) => write(e.currentTarget.value)}
        onKeyDown={(e) => {
          if (e.key === 'Enter' && (e.ctrlKey || e.metaKey)) void run()
        }}
      />
      <div class="ends">
        <button type="button" class="main" disabled={response.busy} onClick={run}>
          {t(response.busy ? 'working' : 'runQuery')} <kbd>Ctrl ⏎</kbd>
        </button>
        {(['csv', 'parquet', 'json'] as const).map((one) => (
          <button key={one} type="button" class="quiet" onClick={() => file(one)}>
            {one.toUpperCase()}
          </button>
        ))}
        {response.result && (
          <span class="dim">
            {t('rows', integer(response.result.row_count))}, {ms(response.result.elapsed_ms)}
            {response.result.truncated ? ` · ${t('truncated')}` : ''}
          </span>
        )}
      </div>
      {response.error && <p role="alert">{response.error}</p>}
      {[...new Set([...(response.result?.notes ?? []), ...(response.notes ?? [])])].map((note) => (
        <p key={note} role="status">
          {note}
        </p>
      ))}
      {response.result && <List name="query" rows={rows} columns={columns} id={(row) => String(row.number)} />}
    </Page>
  )
}
