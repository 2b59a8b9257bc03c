/** Data-fetching hooks. They fetch on mount, when the path changes, and optionally on an interval. */
import { useCallback, useEffect, useRef, useState } from 'preact/hooks'
import type { Subscription } from './api'
import { call, patiently } from './session'
import { listen, subscribe } from './socket'

const DEBOUNCE_MS = 1_000
const THROTTLE_MS = 250
const PAGE_SIZE = 100
const MESSAGE_TYPES: Partial<Record<Subscription['channels'][number], string[]>> = {
  conditional: ['conditional_order'],
  orders: ['order'],
  risk: ['alert', 'liquidation'],
  logins: ['login'],
  notices: ['notice'],
}

export interface QueryState<T> {
  data: T | undefined
  error: string
  refetch: () => void
}

/** Return a function that reads a path, and tries again while the exchange is busy. Each read replaces the last one. */
function useRead() {
  const latest = useRef<AbortController>(undefined)
  const pending = useRef<AbortSignal>(undefined) // of the read that has no answer or error yet
  const read = useCallback(<T>(path: string, done: (data: T) => void, failed: (message: string) => void) => {
    latest.current?.abort()
    const { signal } = (latest.current = new AbortController())
    pending.current = signal
    const attempt = () =>
      call<T>('GET', path).finally(() => {
        if (pending.current === signal) pending.current = undefined // a poll need not wait for the growing pauses
      })
    patiently(attempt, signal, failed).then(
      (data) => signal.aborted || done(data),
      (error: Error) => signal.aborted || failed(error.message),
    )
  }, [])
  return { read, stop: () => latest.current?.abort(), isReading: () => !!pending.current }
}

export function useQuery<T>(path: string | undefined, every_ms = 0): QueryState<T> {
  const [found, setState] = useState<{ path?: string; data?: T; error: string }>({ error: '' })
  const { read, stop, isReading } = useRead()
  const refetch = useCallback(() => {
    if (path)
      read<T>(
        path,
        (data) => setState({ path, data, error: '' }),
        (error) => setState((before) => ({ ...(before.path === path && before), path, error })),
      )
  }, [path])
  useEffect(() => {
    refetch()
    const timer = every_ms
      ? setInterval(() => {
          if (!document.hidden && !isReading()) refetch() // replacing a slow read would hide its answer or error
        }, every_ms)
      : 0
    return () => {
      stop()
      clearInterval(timer)
    }
  }, [refetch, every_ms])
  const { data, error = '' } = found.path === path ? found : {}
  return { data, error, refetch }
}

/** Run a callback once after a burst of changes, but not on mount. */
export function useDebouncedChange(change: unknown, callback: () => void): void {
  const first = useRef(true)
  useEffect(() => {
    if (first.current) {
      first.current = false
      return
    }
    const timer = setTimeout(callback, DEBOUNCE_MS)
    return () => clearTimeout(timer)
  }, [change])
}

/** Run a callback when a WebSocket channel reports a change or may have missed one, at most once per interval. */
export function useChannel(
  channel: Subscription['channels'][number],
  callback: () => void,
  instrument?: string,
  every_ms = THROTTLE_MS,
): void {
  const now = useRef(callback)
  now.current = callback
  useEffect(() => {
    const types = MESSAGE_TYPES[channel] ?? []
    let timer: ReturnType<typeof setTimeout> | undefined
    const changed = () => {
      timer ??= setTimeout(() => {
        timer = undefined
        now.current()
      }, every_ms)
    }
    const unsubscribe = subscribe(
      { channels: [channel], ...(instrument ? { instruments: [instrument] } : {}) },
      changed,
    )
    const unlisten = listen((m) => {
      if (types.includes(m.type)) changed()
    })
    return () => {
      unlisten()
      unsubscribe()
      clearTimeout(timer)
    }
  }, [channel, instrument, every_ms])
}

interface Pages<T> {
  rows: T[] | undefined
  total: number
  error: string
  warning?: string | null
  more: (() => void) | undefined
  refetch: () => void
}
type PageResponse = Record<string, unknown> & {
  total: number
  page: number
  next_cursor?: string | null
  warning?: string | null
}

/** Return the query parameter that asks for the following page, or nothing after the last one. */
function nextPage({ next_cursor, page, total }: PageResponse): string {
  if (next_cursor === undefined) return page * PAGE_SIZE < total ? `&page=${page + 1}` : ''
  return next_cursor ? `&cursor=${next_cursor}` : ''
}

/** Load a long list page by page. `refetch` loads as many pages as were shown. */
export function usePages<T>(path: string | undefined, key: string): Pages<T> {
  const [found, setState] = useState<{ path?: string; rows?: T[]; last?: PageResponse; error: string }>({ error: '' })
  const { read, stop } = useRead()
  const wanted = useRef(0) // rows
  const load = (from = '', before: T[] = []): void => {
    if (!path) return
    read<PageResponse>(
      `${path}${path.includes('?') ? '&' : '?'}page_size=${PAGE_SIZE}${from}`,
      (last) => {
        const rows = [...before, ...(last[key] as T[])]
        if (rows.length < wanted.current && nextPage(last)) load(nextPage(last), rows)
        else setState({ path, rows, last, error: '' })
      },
      (error) => setState((old) => ({ ...(old.path === path && old), path, error })),
    )
  }
  useEffect(() => {
    wanted.current = PAGE_SIZE
    load()
    return stop
  }, [path])
  const { rows, last, error = '' } = found.path === path ? found : {}
  const more = () => {
    wanted.current = rows!.length + PAGE_SIZE
    load(nextPage(last!), rows)
  }
  return {
    rows,
    total: last?.total ?? 0,
    error,
    warning: last?.warning,
    more: last && nextPage(last) ? more : undefined,
    refetch: () => load(),
  }
}
