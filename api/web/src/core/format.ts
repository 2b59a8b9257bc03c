/** Number and time formatting. All times are in China Standard Time. */
import { language } from './words'

const SHANGHAI_MS = 8 * 3_600_000 // UTC+8, without daylight saving time since 1992
const locale = () => (language.value === 'zh' ? 'zh-CN' : 'en-GB')
const formatters = new Map<string, Intl.NumberFormat | Intl.DateTimeFormat>()

function numbers(options: Intl.NumberFormatOptions): Intl.NumberFormat {
  const key = `${locale()}${JSON.stringify(options)}`
  const known = formatters.get(key) ?? new Intl.NumberFormat(locale(), { ...options, signDisplay: 'negative' })
  formatters.set(key, known)
  return known as Intl.NumberFormat
}

/** Return the number of decimals in a tick size. */
export const decimals = (tick: number): number => (String(tick).split('.')[1] ?? '').length

export function price(value: number | null | undefined, tick = 0.01): string {
  return value === null || value === undefined || Number.isNaN(value) ? '–' : value.toFixed(decimals(tick))
}

/** Format a price that may lie between two ticks, such as an average, with up to two more decimals. */
export function exactPrice(value: number | null | undefined, tick = 0.01): string {
  const finer = Number(value?.toFixed(decimals(tick) + 2))
  return decimals(finer) > decimals(tick) ? String(finer) : price(value, tick)
}

export function money(value: number | null | undefined): string {
  return value === null || value === undefined
    ? '–'
    : numbers({ minimumFractionDigits: 2, maximumFractionDigits: 2 }).format(value)
}

/** Format an amount without rounding it to fen, so that a user can type it into a form. */
export const exactMoney = (value: number): string =>
  numbers({ minimumFractionDigits: 2, maximumFractionDigits: 4 }).format(value)

/** Format a duration in milliseconds. */
export const ms = (value: number | null | undefined): string =>
  value === null || value === undefined ? '–' : `${value < 10 ? value.toFixed(1) : value.toFixed(0)} ms`

export const integer = (value: number): string => numbers({ maximumFractionDigits: 0 }).format(value)

export function percent(value: number | null | undefined, digits = 2): string {
  return value === null || value === undefined
    ? '–'
    : numbers({ style: 'percent', minimumFractionDigits: digits }).format(value)
}

/** Add a plus sign to positive values, so that colour is never the only cue. A value that is shown as 0 has no sign. */
export function signed(text: string, value: number): string {
  if (!/[1-9]/.test(text)) return text.replace('-', '')
  return value > 0 ? `+${text}` : text
}

export function formatTime(time_ns: number | null | undefined, form: 'time' | 'moment' | 'day' = 'time'): string {
  if (!time_ns) return '–'
  const at = new Date(time_ns / 1e6 + SHANGHAI_MS).toISOString() // Intl.DateTimeFormat would dominate script time
  const [day, time] = [at.slice(0, 10), at.slice(11, 19)]
  return form === 'time' ? time : form === 'day' ? day : `${day} ${time}`
}

export const trend = (value: number | null | undefined): string => (!value ? '' : value > 0 ? 'up' : 'down')
