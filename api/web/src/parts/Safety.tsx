/** What whoever is logged in should know of their own login: a password that others know, a login from a new address, a new key. */
import { signal } from '@preact/signals'
import type { Key, Session } from '../core/api'
import { useAfter, useAsk, useNews } from '../core/ask'
import { clock } from '../core/numbers'
import { call } from '../core/session'
import { me } from '../core/state'
import { t, type Word } from '../core/words'

const KEPT = 150 // as many sessions and keys as the exchange lists
const NEW_MS = 30 * 86_400_000 // a key is news for as long as the session that made it can last
const own = signal<string[]>(JSON.parse(localStorage.getItem('ownLogins') ?? '[]') as string[]) // that this browser was told are the user's

/** Counts what the pages do to keys: whatever shows them asks again. */
export const keyChanges = signal(0)

export function know(id: string): void {
  own.value = [...own.value, id].slice(-KEPT)
  localStorage.setItem('ownLogins', JSON.stringify(own.value))
}

export function Safety() {
  const { data, again } = useAsk<{ sessions: Session[] }>('/api/auth/sessions')
  useNews('logins', again)
  const end = async (one: Session) => { await call('DELETE', `/api/auth/sessions/${one.session_id}`); again() }
  const strange = data?.sessions.filter((one) => one.new_address && !one.current && !own.value.includes(one.session_id)) ?? []
  const user = me.value
  const made = useAsk<{ keys: Key[] }>(user?.second_factor === 'missing' ? undefined : '/api/auth/keys', 60_000)
  useAfter(keyChanges.value, made.again)
  const endKey = async (one: Key) => { await call('DELETE', `/api/auth/keys/${one.key_id}`); made.again(); keyChanges.value++ }
  const keys = made.data?.keys.filter((one) => Date.now() - Number(one.created_at_ns) / 1e6 < NEW_MS && !own.value.includes(one.key_id)) ?? []
  return (
    <>
      {user?.password_given && <p class="news high" role="status"><a href="#/me">{t('passwordGiven')}</a></p>}
      {user?.roles.includes('Admin') && user.second_factor === 'none' && <p class="news" role="status"><a href="#/me">{t('protectAdmin')}</a></p>}
      {strange.slice(0, 3).map((one) => (
        <p key={one.session_id} class="news high" role="status">
          {t('newAddress')} <b>{one.address}</b> {one.client} {clock(one.began_at_ns, 'moment')}{' '}
          <button type="button" onClick={() => know(one.session_id)}>{t('wasMe')}</button>{' '}
          <button type="button" class="bad" onClick={() => void end(one)}>{t('endIt')}</button>{' '}
          <a href="#/me">{t('changePassword')}</a>
        </p>
      ))}
      {keys.slice(-3).map((one) => (
        <p key={one.key_id} class="news high" role="status">
          {t('newKey')} <b>{one.name}</b> {one.scopes.map((scope) => t(scope as Word)).join(', ')} {clock(one.created_at_ns, 'moment')}{' '}
          <button type="button" onClick={() => know(one.key_id)}>{t('wasMe')}</button>{' '}
          <button type="button" class="bad" onClick={() => void endKey(one)}>{t('endIt')}</button>{' '}
          <a href="#/me">{t('changePassword')}</a>
        </p>
      ))}
    </>
  )
}
