/** Button that saves every page of a list as CSV, with the columns that the page shows. */
import { useState } from 'preact/hooks'
import { runAction } from '../core/results'
import { call } from '../core/session'
import { t } from '../core/words'
import { saveTable, type Column } from './List'

const ROWS_MAX = 50_000 // the SQL query page exports more

export function ExportAll<T>({
  path,
  part,
  name,
  columns,
}: {
  path: string
  part: string
  name: string
  columns: Column<T>[]
}) {
  const [loaded, setLoaded] = useState<number>()
  const save = async () => {
    const rows: T[] = []
    let cursor: string | null | undefined
    do {
      setLoaded(rows.length)
      const page: Record<string, unknown> = await call(
        'GET',
        `${path}&page_size=200${cursor ? `&cursor=${cursor}` : ''}`,
      )
      rows.push(...(page[part] as T[]))
      cursor = page.next_cursor as string | null
    } while (cursor && rows.length < ROWS_MAX)
    saveTable(columns, rows, name)
    if (cursor) throw new Error(t('exportCut', rows.length))
  }
  return (
    <button
      type="button"
      class="quiet"
      disabled={loaded !== undefined}
      onClick={() => runAction(save).then(() => setLoaded(undefined))}
    >
      {t('exportAll')} {loaded || ''}
    </button>
  )
}
