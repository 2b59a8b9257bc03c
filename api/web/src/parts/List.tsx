/** Generic table with responsive columns, CSV export, and sorting and filtering stored in the URL. */
import { Fragment, type ComponentChildren } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { filter, route } from '../core/route'
import { saveCsv, searchText } from '../core/tables'
import { t, type Word } from '../core/words'

export interface Column<T> {
  title: Word
  plain?: boolean // the title is literal text, not a translation key
  of: (row: T) => string | number | null | undefined // raw value for sorting, filtering and CSV
  exported?: (row: T) => string // replaces `of` in the CSV
  show?: (row: T) => ComponentChildren
  tone?: (row: T) => string // CSS class: up, down or dim
  rank?: 1 | 2 | 3 // priority: 1 is always shown, 3 only in wide panes
}

interface Props<T> {
  name: string // CSV file name, and prefix of the URL parameters
  rows: readonly T[] | undefined // undefined while loading
  columns: Column<T>[]
  id: (row: T) => string
  actions?: (row: T) => ComponentChildren
  tools?: ComponentChildren
  more?: (() => void) | undefined
  total?: number
  error?: string
  open?: ((row: T) => void) | undefined
  group?: (row: T) => string // the heading above consecutive rows, while no column sorts them
  exportable?: boolean // false hides the CSV button
  pageSize?: number // rows on one page; the CSV file has all pages
  watch?: (ids: string[]) => () => void // subscribes to the rows on the page, and returns how to unsubscribe
  search?: { name: string; hint: Word } // the caller searches on the server, for this URL parameter
  small?: boolean // compact variant without a toolbar
}

const heading = <T,>({ title, plain }: Column<T>): string => (plain ? title : t(title))

/** Save rows as CSV, with a list's columns. */
export function saveTable<T>(columns: Column<T>[], rows: T[], name: string): void {
  const cells = rows.map((row) => columns.map((column) => (column.exported ?? column.of)(row)))
  saveCsv([columns.map(heading), ...cells], name)
}

export function List<T>({
  name,
  rows,
  columns,
  id,
  actions,
  tools,
  more,
  total,
  error,
  open,
  small,
  group,
  exportable = true,
  pageSize = Infinity,
  watch,
  search,
}: Props<T>) {
  const query = small ? new URLSearchParams() : route.value.query
  const [sort, needle] = [query.get(`${name}.sort`) ?? '', searchText(query.get(`${name}.q`) ?? '')]
  let shown = [...(rows ?? [])]
  if (needle && !search)
    shown = shown.filter((row) => columns.some((column) => searchText(String(column.of(row) ?? '')).includes(needle)))
  const sorted = columns.find((column) => column.title === sort.replace('-', ''))
  if (sorted) {
    const way = sort.startsWith('-') ? -1 : 1
    shown.sort((a, b) => way * compare(sorted.of(a), sorted.of(b)))
  }
  const searchName = search?.name ?? `${name}.q`
  const view = query.toString() // another order, search or filter starts at the first page
  const [chosen, choose] = useState({ view, first: 0 })
  const first = chosen.view === view && chosen.first < shown.length ? chosen.first : 0
  const page = shown.slice(first, first + pageSize)
  const watched = watch ? page.map(id).sort() : []
  useEffect(() => watch?.(watched), [watched.join()])
  const pageButton = (label: Word, start: number) => (
    <button type="button" disabled={start < 0 || start >= shown.length} onClick={() => choose({ view, first: start })}>
      {t(label)}
    </button>
  )
  const isPartial = total !== undefined && rows && total > rows.length
  const filterHint = isPartial ? 'filterShown' : 'filter'
  const numeric = new Set(columns.filter((column) => shown.some((row) => typeof column.of(row) === 'number')))
  const turn = (title: string) =>
    filter(`${name}.sort`, sort === title ? `-${title}` : sort === `-${title}` ? '' : title)
  return (
    <div class={small ? 'list small' : 'list'}>
      {!small && (
        <div class="tools">
          <input
            type="search"
            aria-label={t(search ? 'find' : 'filter')}
            placeholder={t(search?.hint ?? filterHint)}
            value={query.get(searchName) ?? ''}
            onInput={(e) => filter(searchName, e.currentTarget.value)}
          />
          {tools}
          <span class="dim">
            {!rows ? '' : total === undefined || total === shown.length ? shown.length : `${shown.length} / ${total}`}
          </span>
          {exportable && (
            <button
              type="button"
              class="quiet"
              onClick={() => saveTable(columns, shown, name)}
              disabled={!shown.length}
            >
              {isPartial ? t('csvOfLoaded', shown.length) : 'CSV'}
            </button>
          )}
        </div>
      )}
      {error && <p role="alert">{error}</p>}
      <div class="scroll" tabIndex={0} role="region" aria-label={name}>
        <table>
          <thead>
            <tr>
              {columns.map((column) => (
                <th
                  key={column.title}
                  class={`r${column.rank ?? 1} ${numeric.has(column) ? 'number' : ''}`}
                  scope="col"
                  aria-sort={
                    sort === column.title ? 'ascending' : sort === `-${column.title}` ? 'descending' : undefined
                  }
                >
                  {small ? (
                    heading(column)
                  ) : (
                    <button type="button" onClick={() => turn(column.title)}>
                      {heading(column)}
                      {sort === column.title ? ' ↑' : sort === `-${column.title}` ? ' ↓' : ''}
                    </button>
                  )}
                </th>
              ))}
              {actions && (
                <th scope="col">
                  <span class="hidden">{t('actions')}</span>
                </th>
              )}
            </tr>
          </thead>
          <tbody>
            {page.map((row, at) => (
              <Fragment key={id(row)}>
                {group && !sorted && (!at || group(page[at - 1]!) !== group(row)) && (
                  <tr class="group">
                    <th scope="rowgroup" colSpan={columns.length + (actions ? 1 : 0)}>
                      {group(row)}
                    </th>
                  </tr>
                )}
                <tr
                  onClick={open && (() => open(row))}
                  class={open ? 'opens' : ''}
                  tabIndex={open && 0}
                  onKeyDown={
                    open &&
                    ((e) => {
                      if (e.key === 'Enter' && e.target === e.currentTarget) open(row)
                    })
                  }
                >
                  {columns.map((column) => {
                    const value = column.of(row)
                    return (
                      <td
                        key={column.title}
                        class={`r${column.rank ?? 1} ${numeric.has(column) ? 'number' : ''} ${column.tone?.(row) ?? ''}`}
                      >
                        {column.show ? column.show(row) : (value ?? '–')}
                      </td>
                    )
                  })}
                  {actions && (
                    <td class="acts" onClick={(e) => e.stopPropagation()}>
                      {actions(row)}
                    </td>
                  )}
                </tr>
              </Fragment>
            ))}
          </tbody>
        </table>
        {!shown.length && !error && <p class="empty">{rows ? t('nothing') : '…'}</p>}
      </div>
      {shown.length > pageSize && (
        <div class="pager">
          <span class="dim">
            {first + 1}–{first + page.length} / {shown.length}
          </span>
          {pageButton('previousPage', first - pageSize)}
          {pageButton('nextPage', first + pageSize)}
        </div>
      )}
      {more && (
        <button type="button" class="more" onClick={more}>
          {t('more')}
        </button>
      )}
    </div>
  )
}

function compare(a: unknown, b: unknown): number {
  if (a === b) return 0
  if (a === null || a === undefined) return 1
  if (b === null || b === undefined) return -1
  return typeof a === 'number' && typeof b === 'number'
    ? a - b
    : String(a).localeCompare(String(b), undefined, { numeric: true })
}
