/** The organiser's list of entrants, with the roster form and the login slips. */
import type { Contest, Entrant } from '../../core/api'
import { useQuery } from '../../core/queries'
import { runAction } from '../../core/results'
import { go } from '../../core/route'
import { call } from '../../core/session'
import { t } from '../../core/words'
import { Button } from '../../parts/Button'
import { List } from '../../parts/List'
import { Roster } from './Roster'
import { addSlip, makeSlips, slipPassword, Slips } from './Slips'

export function Entrants({ contest, changed }: { contest: Contest; changed: () => void }) {
  const path = `/admin/contests/${contest.contest_id}/entrants`
  const { data, error, refetch } = useQuery<{ entrants: Entrant[] }>(path, 3_000)
  const reload = () => {
    refetch()
    changed()
  }
  const renew = (people: Entrant[]) =>
    confirm(t('confirmNewSlips', people.length === 1 ? people[0]!.name : t('people', people.length))) &&
    runAction(() =>
      makeSlips(async () => {
        for (const one of people) {
          const password = slipPassword()
          await call('POST', `/admin/users/${one.user_id}/reset-password`, { new_password: password })
          addSlip({ ...one, contest_id: contest.contest_id, password })
        }
        scrollTo(0, 0)
      }),
    )
  const remove = (one: Entrant) =>
    confirm(t('confirmRemove', one.name)) &&
    runAction(async () => {
      await call('DELETE', `${path}/${one.user_id}`)
      reload()
    })
  const judge = (one: Entrant) => {
    const reason = one.disqualified ? undefined : prompt(t('askDisqualify', one.name))
    if (reason === null) return
    void runAction(async () => {
      if (reason?.trim() === '') throw new Error(t('required', t('reason')))
      await call('POST', `${path}/${one.user_id}/${reason ? 'disqualify' : 'reinstate'}`, {
        round: contest.round,
        reason,
      })
      reload()
    })
  }
  const correctable = contest.provisional || contest.status === 'open' || contest.status === 'paused'
  const absent = data?.entrants.filter((one) => !one.logged_in) ?? []
  const finished = contest.status === 'finished'
  return (
    <>
      <Slips contest={contest} />
      {!finished && <Roster contest={contest} entered={reload} />}
      {contest.entrants > 0 && (
        <List
          name="entrants"
          rows={data?.entrants}
          error={error}
          id={(one) => one.user_id}
          open={(one) => go('admin', 'accounts', one.account_id)}
          tools={
            absent.length > 1 && (
              <button type="button" class="quiet" onClick={() => renew(absent)}>
                {t('newSlips', absent.length)}
              </button>
            )
          }
          columns={[
            { title: 'studentNumber', of: (o) => o.student_number || null },
            { title: 'personName', of: (o) => o.name, show: (o) => <b>{o.name}</b> },
            { title: 'entrantGroup', of: (o) => o.group || null, rank: 2 },
            { title: 'username', of: (o) => o.username, rank: 2 },
            { title: 'account', of: (o) => o.account_id, rank: 3 },
            {
              title: 'status',
              of: (o) => t(o.logged_in ? 'loggedIn' : 'notLoggedIn'),
              tone: (o) => (o.logged_in ? 'good' : 'dim'),
              rank: 2,
            },
          ]}
          actions={(one) => (
            <span class="part">
              <Button label="newSlip" onClick={() => renew([one])} />
              {correctable && (
                <Button
                  label="adjustEntrant"
                  onClick={() => {
                    location.hash = `#/admin/corrections?kind=cash&account_id=${one.account_id}`
                  }}
                />
              )}
              {correctable && (
                <Button
                  label={one.disqualified ? 'reinstate' : 'disqualify'}
                  title={one.disqualified}
                  onClick={() => judge(one)}
                />
              )}
              {!finished && (
                <button type="button" class="irreversible" onClick={() => remove(one)}>
                  {t('removeEntrant')}
                </button>
              )}
            </span>
          )}
        />
      )}
    </>
  )
}
