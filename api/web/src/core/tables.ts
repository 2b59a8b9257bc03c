/** CSV export, and helpers for tables that the server reads (api/operations/tables). */
import type { TableProblem } from './api'
import { save } from './session'
import { language, t } from './words'

const FORMULA = /^"*(\s*[=+\-@＝＋－＠]|[\t\r])/

/** Put a quote before text that a spreadsheet would run, also after a semicolon, as the server's CSV files do. */
const escapeFormulas = (text: string): string =>
  text
    .split(';')
    .map((part) => (FORMULA.test(part) ? `'${part}` : part))
    .join(';')

/** Format a CSV cell. */
function cell(value: string | number | null | undefined): string {
  if (typeof value !== 'string') return String(value ?? '')
  const keepsDigits = /^(0\d+|-?\d{12,}(\.\d+)?)$/.test(value) // a spreadsheet would drop or round some
  const text = keepsDigits ? `="${value}"` : escapeFormulas(value)
  return /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
}

export const csv = (rows: (string | number | null | undefined)[][]): string =>
  rows.map((row) => row.map(cell).join(',')).join('\r\n')

/** Save rows as CSV. Spreadsheets need the byte-order mark to read Chinese correctly. */
export const saveCsv = (rows: (string | number | null | undefined)[][], name: string): void =>
  save(new Blob(['\ufeff', csv(rows)], { type: 'text/csv;charset=utf-8' }), `${name}.csv`)

const FILE_BYTES_MAX = 700_000 // in base64 this still fits the default limit of a request body

/** Return a file's bytes in base64. The server detects the encoding. */
export async function base64(file: File): Promise<string> {
  if (file.size > FILE_BYTES_MAX) throw new Error(`${file.name}: ${t('fileTooLarge')}`)
  return btoa(Array.from(new Uint8Array(await file.arrayBuffer()), (byte) => String.fromCharCode(byte)).join(''))
}

/** Describe a problem that the server found in a table, with its line, column and value. */
export function describe({ line, column, value, message, message_zh }: TableProblem): string {
  const zh = language.value === 'zh'
  const place = [line && (zh ? `第 ${line} 行` : `Line ${line}`), column, value && `“${value}”`]
    .filter(Boolean)
    .join(zh ? '，' : ', ')
  return [place, zh ? message_zh : message].filter(Boolean).join(zh ? '：' : ': ')
}

/** Convert full-width digits and signs to ASCII, and trim whitespace. A Chinese keyboard types 。 for a point. */
export const normalize = (text: string): string => text.normalize('NFKC').replaceAll('。', '.').trim()

/** Return text in the form in which searches compare it. */
export const searchText = (text: string): string => normalize(text).toLowerCase()

/** Throw an Error unless a deposit is in whole fen. A withdrawal may need four decimals to empty an account. */
export function checkDeposit(amount: number, label = t('amount')): void {
  if (Number(amount.toFixed(2)) !== amount) throw new Error(t('depositInFen', label, amount))
}

/** Parse 70,000.5, 70.000,5, 70000,5 or 7万. Return undefined if the text is not a number. */
export function parseNumber(text: string): number | undefined {
  let digits = normalize(text).replace(/[\s']/g, '')
  const exponent = digits.endsWith('万') ? 'e4' : ''
  digits = digits.replace(/万$/, '')
  if (/^-?[1-9]\d{0,2}(,\d{3})+(\.\d+)?$/.test(digits)) digits = digits.replaceAll(',', '')
  else if (/^-?[1-9]\d{0,2}(\.\d{3})+,\d+$/.test(digits)) digits = digits.replaceAll('.', '')
  digits = digits.replace(',', '.')
  return /^-?\d+(\.\d+)?$/.test(digits) ? Number(digits + exponent) : undefined
}
