/** A field for an account's id, which also finds accounts by name. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { AccountRow } from '../../core/api'
import { useQuery } from '../../core/queries'
import { hasPermission } from '../../core/state'
import { t } from '../../core/words'
import { isAccount, ownerOf, Person } from './People'

const MATCHES_MAX = 6
const ID_LENGTH = 'ACC_00000001'.length

export const isWholeAccountId = (text: string): boolean => isAccount(text) && text.length >= ID_LENGTH

interface Props {
  initial: string
  optional?: boolean
  changed?: (text: string) => void
}

export function AccountPicker({ initial, optional, changed }: Props) {
  const [text, setText] = useState(initial)
  const input = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => {
    if (initial === text) return
    input.current!.value = initial // a link or the Back button has named another account
    setText(initial)
  }, [initial])
  const isChosen = isWholeAccountId(text)
  const path = `/admin/accounts?page_size=${MATCHES_MAX}&search=${encodeURIComponent(text)}`
  const { data: found, error } = useQuery<{ accounts: AccountRow[]; total: number }>(
    text && !isChosen ? path : undefined,
  )
  const onInput = () => {
    const typed = input.current!.value.trim()
    setText(typed)
    changed?.(typed)
  }
  const pick = (id: string) => {
    input.current!.value = id
    input.current!.dispatchEvent(new Event('input', { bubbles: true })) // the surrounding form treats it as typing
    input.current!.focus()
  }
  return (
    <div class="account-picker">
      <label>
        <span>
          {t('account')}
          {optional && <small> {t('optional')}</small>}
        </span>
        <input
          ref={input}
          name="account_id"
          autocomplete="off"
          defaultValue={initial}
          placeholder={t(hasPermission('ViewUsers') ? 'findAccount' : 'findAccountWithoutOwner')}
          onInput={onInput}
        />
      </label>
      {isChosen && <Person id={text} />}
      {text && !isChosen && error && <p role="alert">{error}</p>}
      {found?.accounts.map((one) => (
        <button key={one.account_id} type="button" onClick={() => pick(one.account_id)}>
          <b>{ownerOf(one)}</b> {one.account_name} <small>{one.account_id}</small>
        </button>
      ))}
      {found?.total === 0 && <small>{t('noMatchingAccount')}</small>}
      {found && found.total > MATCHES_MAX && <small>{t('moreMatches', found.total - MATCHES_MAX)}</small>}
    </div>
  )
}
