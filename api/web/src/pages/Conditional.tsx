/** Conditional orders page, with a status filter. */
import { filter, route } from '../core/route'
import { account } from '../core/state'
import { t } from '../core/words'
import { Conditionals } from '../parts/Conditionals'
import { accountTitle } from '../parts/ContestBar'
import { Choice, Page } from '../parts/Layout'

const STATES = ['PENDING', 'TRIGGERED', 'CANCELLED', 'EXPIRED', 'FAILED'] as const

export default function Conditional() {
  const only = route.value.query.get('show') ?? ''
  return (
    <Page
      title="conditional"
      about={accountTitle(account.value?.account_id)}
      tools={
        <Choice
          label="status"
          at={only}
          pick={(value) => filter('show', value)}
          of={[['', t('all')], ...STATES.map((one) => [one, t(one)] as const)]}
        />
      }
    >
      <p class="dim">{t('aboutConditional')}</p>
      <Conditionals small={false} status={only} />
    </Page>
  )
}
