/**
 * What a preview says that its request would do. The confirmation sends the preview's token, and the exchange rejects
 * it if it would do more. The page then previews the request again, and asks again.
 */
import type { Consequences } from '../../core/api'
import { ApiError } from '../../core/session'
import { t } from '../../core/words'
import { Pairs } from '../../parts/Layout'
import { Person } from './People'

export interface Preview {
  consequences?: Consequences | null
}

/** Return the field with which a request confirms a preview. */
export const confirming = (preview: Preview | undefined) => ({ preview_token: preview?.consequences?.preview_token })

export const isOutdated = (error: unknown): boolean =>
  error instanceof ApiError && error.body.name === 'PREVIEW_OUTDATED'

/** Show everything that a preview's token allows. `isAgain` says that this preview replaces an outdated one. */
export function ConsequenceList({ preview, isAgain }: { preview: Preview; isAgain: boolean }) {
  if (!preview.consequences) return null
  const { liquidations, debts, cancelled_orders, account_ids } = preview.consequences
  const counts = [
    ['wouldLiquidate', liquidations, 'wrong'],
    ['wouldOwe', debts, 'wrong'],
    ['wouldCancel', cancelled_orders, 'high'],
  ] as const
  const found = counts.filter(([, count]) => count > 0)
  return (
    <>
      {isAgain && (
        <p class="high" role="alert">
          {t('previewChanged')}
        </p>
      )}
      {found.length ? <Pairs of={found} /> : <p class="dim">{t('noConsequences')}</p>}
      {account_ids.length > 0 && (
        <p class="tools">
          <span class="dim">{t('harmedAccounts')}</span>
          {account_ids.map((id) => (
            <Person key={id} id={id} />
          ))}
        </p>
      )}
    </>
  )
}
