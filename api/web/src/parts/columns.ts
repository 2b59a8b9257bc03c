/** The kinds of columns that many lists have. */
import { money, percent, signed, trend } from '../core/format'
import { priceIn } from '../core/state'
import { t, type Word } from '../core/words'
import type { Column } from './List'

type Figure<T> = (row: T) => number | null | undefined
type Rank = Column<never>['rank']

export const moneyColumn = <T>(title: Word, of: Figure<T>, rank?: Rank): Column<T> => ({
  title,
  of,
  show: (row) => money(of(row)),
  rank,
})

export const priceColumn = <T extends { instrument_id: string }>(
  title: Word,
  of: Figure<T>,
  rank?: Rank,
): Column<T> => ({
  title,
  of,
  show: (row) => priceIn(row.instrument_id, of(row)),
  rank,
})

/** Return a column of gains and losses, each with its sign and colour. */
export const profitColumn = <T>(title: Word, of: Figure<T>, rank?: Rank, format = money): Column<T> => ({
  title,
  of,
  show: (row) => signed(format(of(row)), of(row) ?? 0),
  tone: (row) => trend(of(row)),
  rank,
})

export const returnColumn = <T>(title: Word, of: Figure<T>, rank?: Rank): Column<T> =>
  profitColumn(title, of, rank, percent)

export const POSITION_SIDE: Column<{ side: string }> = {
  title: 'positionSide',
  of: ({ side }) => t(side.toLowerCase() as Word),
  tone: ({ side }) => (side.toLowerCase() === 'long' ? 'up' : 'down'),
}
