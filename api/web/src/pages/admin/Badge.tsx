/** A status as a coloured label. */
import type { Column } from '../../parts/List'
import type { Word } from '../../core/words'

/** Return a column of statuses. `tone` gives the CSS class of a row's colour. */
export function badgeColumn<T>(title: Word, text: (row: T) => string, tone: (row: T) => string): Column<T> {
  return { title, of: text, show: (row) => <span class={`badge ${tone(row)}`}>{text(row)}</span> }
}

export const toneOfStatus = ({ status }: { status: string }): string => (status === 'active' ? 'good' : 'wrong')
