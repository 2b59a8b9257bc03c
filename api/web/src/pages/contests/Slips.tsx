/** Printable login slips. The passwords exist only in this tab's memory. */
import { signal } from '@preact/signals'
import { useState } from 'preact/hooks'
import type { Contest } from '../../core/api'
import { BASE } from '../../core/session'
import { privateSignal } from '../../core/storage'
import { saveCsv } from '../../core/tables'
import { t } from '../../core/words'
import { Button } from '../../parts/Button'

export interface Slip {
  contest_id: string
  name: string
  student_number: string
  username: string
  password: string
}

const LETTERS = 'abcdefghjkmnpqrstuvwxyz23456789' // without 0, o, 1, l and i, which look alike on paper
const slips = privateSignal<Slip[]>([])

export const addSlip = (slip: Slip): void => {
  slips.value = [...slips.value.filter((one) => one.username !== slip.username), slip]
}

/** Make a slip that is still shown follow a corrected roster. */
export function correctSlip(username: string, name: string, student_number: string): void {
  slips.value = slips.value.map((one) => (one.username === username ? { ...one, name, student_number } : one))
}

const batches = signal(0)

/** Run work that adds slips. Until it ends, the slips cannot be printed or saved, because some would be missing. */
export async function makeSlips(work: () => Promise<void>): Promise<void> {
  batches.value++
  try {
    await work()
  } finally {
    batches.value--
  }
}

/** Return a random password that is easy to type, such as k7mq-w2xd-9hfa (59 bits). */
export function slipPassword(): string {
  const letters = Array.from(
    crypto.getRandomValues(new Uint32Array(12)),
    (number) => LETTERS[number % LETTERS.length],
  ).join('')
  return letters.match(/.{4}/g)!.join('-')
}

export function Slips({ contest }: { contest: Contest }) {
  const busy = batches.value > 0
  const [address, setAddress] = useState(BASE)
  const own = slips.value.filter((one) => one.contest_id === contest.contest_id)
  if (!own.length) return null
  const table = () =>
    saveCsv(
      [
        [t('studentNumber'), t('personName'), t('username'), t('password'), t('slipAddress')],
        ...own.map((one) => [one.student_number, one.name, one.username, one.password, address]),
      ],
      `${contest.name} ${t('slips')}`,
    )
  return (
    <section class="panel printed">
      <h2>{t('slips')}</h2>
      <p class="high">{t('aboutSlips')}</p>
      <div class="tools">
        <button type="button" class="main" disabled={busy} onClick={() => print()}>
          {t('printSlips')}
        </button>
        <button type="button" disabled={busy} onClick={table}>
          {t('downloadSlips')}
        </button>
        <label class="address">
          {t('slipAddress')} <input value={address} onInput={(e) => setAddress(e.currentTarget.value)} />
        </label>
        <Button
          label="discardSlips"
          disabled={busy}
          onClick={() => {
            slips.value = slips.value.filter((one) => !own.includes(one))
          }}
        />
      </div>
      {/\/\/(127\.|localhost|\[::1\])/.test(address) && <p class="high">{t('loopbackAddress')}</p>}
      <ul class="slips" tabIndex={0} aria-label={t('slips')}>
        {own.map((one) => (
          <li key={one.username}>
            <b>{one.name}</b> <small>{contest.name}</small>
            <dl>
              <dt>{t('slipAddress')}</dt>
              <dd>{address}</dd>
              <dt>{t('username')}</dt>
              <dd>{one.username}</dd>
              <dt>{t('password')}</dt>
              <dd>{one.password}</dd>
            </dl>
          </li>
        ))}
      </ul>
    </section>
  )
}
