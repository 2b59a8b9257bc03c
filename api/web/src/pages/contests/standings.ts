/** Formats that the leaderboard, the totals, the projector view and the report share. */
import type { Contest } from '../../core/api'
import { percent, signed } from '../../core/format'
import { t } from '../../core/words'

export const EVERY_MS = 2_000

/** Return an entrant's name, with the tag that tells namesakes apart. */
export const nameOf = ({ name, tag }: { name: string; tag?: string }): string => (tag ? `${name} ${tag}` : name)

export const returnText = (rate: number): string => signed(percent(rate, 3), rate)

export const scoreText = ({ scoring }: Contest, score: number | null | undefined): string =>
  score === null || score === undefined ? '–' : scoring === 'return' ? returnText(score) : score.toFixed(4)

/** Name the standings of the current round. */
export const standingsName = ({ provisional, status }: Contest): string =>
  t(provisional ? 'provisionalStandings' : status === 'finished' ? 'finalStandings' : 'liveStandings')
