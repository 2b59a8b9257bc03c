/** Finds the other side of an account's trades. Only an administrator may read it. */
import { useEffect, useState } from 'preact/hooks'
import type { QueryResult, Trade } from '../../core/api'
import { rowsOf } from '../../core/history'
import { call } from '../../core/session'

const numberOf = (id: string) => Number(id.slice(1))
const keyOf = (one: Trade) => one.trade_id + one.order_id

/** Read the counterparties of one page of trades from the history's fills. */
async function find(trades: Trade[]): Promise<[string, string | undefined][]> {
  const among = (column: string, IntList: number[]) => ({ column, op: 'In', value: { IntList } })
  const fills = rowsOf(
    await call<QueryResult>('POST', '/api/data/query', {
      query_type: { Structured: { from: 'fills' } },
      filters: [
        among('log_index', [...new Set(trades.map((one) => one.log_index))]),
        among('trade_id', [...new Set(trades.map((one) => numberOf(one.trade_id)))]),
      ],
    }),
  )
  const found: [string, string | undefined][] = []
  for (const one of trades) {
    const sides = fills.filter(
      (row) =>
        row.log_index === one.log_index &&
        row.instrument_id === one.instrument_id &&
        row.trade_id === numberOf(one.trade_id),
    )
    const id = (sides.find((row) => row.direction !== one.direction)?.account_id ?? sides[0]?.counterparty) as string
    found.push([keyOf(one), id])
  }
  return found
}

/** Return a function that gives the account id of each trade's counterparty once it is known, and the error of the last lookup. */
export function useCounterparties(trades: Trade[] | undefined): [(one: Trade) => string | undefined, string] {
  const [known, setKnown] = useState(new Map<string, string | undefined>())
  const [error, setError] = useState('')
  useEffect(() => {
    const missing = trades?.filter((one) => !known.has(keyOf(one))) ?? []
    if (missing.length)
      find(missing).then(
        (found) => {
          setKnown((old) => new Map([...old, ...found]))
          setError('')
        },
        (failure: Error) => setError(failure.message),
      )
  }, [trades])
  return [(one) => known.get(keyOf(one)), error]
}
