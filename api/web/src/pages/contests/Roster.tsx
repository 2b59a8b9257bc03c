/** Entering a roster: paste or choose it, check how it was read, and create the users and accounts. */
import { useEffect, useRef, useState } from 'preact/hooks'
import type { Contest, Entrant, Roster as Read, RosterRow } from '../../core/api'
import { holdButton } from '../../core/buttons'
import { runAction } from '../../core/results'
import { ApiError, call, newId } from '../../core/session'
import { base64, describe } from '../../core/tables'
import { t, type Word } from '../../core/words'
import { Panel } from '../../parts/Layout'
import { List } from '../../parts/List'
import { addSlip, correctSlip, makeSlips, slipPassword } from './Slips'

type Source = { text: string } | { file: string }

const TYPING_MS = 300
const ROWS_PER_REQUEST = 50
const PROBLEMS_SHOWN = 10
const ENCODING_NAMES: Record<string, string> = { gb18030: 'GBK', cp1252: 'Windows-1252' }

export function Roster({ contest, entered }: { contest: Contest; entered: () => void }) {
  const path = `/admin/contests/${contest.contest_id}`
  const [source, setSource] = useState<Source>({ text: '' })
  const [found, setFound] = useState<{ source: Source; read: Read }>()
  const [error, setError] = useState('')
  const [same, setSame] = useState(false)
  const [done, setDone] = useState<number>() // people entered so far; undefined unless that is under way
  const attempts = useRef(new Map<string, { password: string; request_id: string }>()) // a second try repeats the same request
  useEffect(() => {
    let current = true
    setSame(false)
    setError('')
    const timer = setTimeout(() => {
      if ('text' in source && !source.text.trim()) return
      call<Read>('POST', `${path}/read-roster`, source).then(
        (read) => current && setFound({ source, read }),
        (failure: Error) => current && setError(failure.message),
      )
    }, TYPING_MS)
    return () => {
      current = false
      clearTimeout(timer)
    }
  }, [source])
  const read = found?.source === source ? found.read : undefined
  const rows = read?.rows ?? []
  const existing = rows.filter((row) => row.status === 'existing').length
  const attemptOf = (username: string) => {
    if (!attempts.current.has(username))
      attempts.current.set(username, { password: slipPassword(), request_id: newId() })
    return attempts.current.get(username)!
  }
  /** Send some rows, and return how many of them are done. The exchange stops early if the passwords take long. */
  const enterSome = async (batch: RosterRow[]) => {
    const people = batch.map(({ username, name, student_number, group, status }) => {
      const { password, request_id } = attemptOf(username)
      return {
        username,
        name,
        student_number,
        request_id,
        ...(group && { group }),
        ...(status === 'new' && { password }),
      }
    })
    const response = await call<{ rows: Entrant[] }>('POST', `${path}/import-entrants`, { rows: people })
    for (const { username, name, student_number, password } of people.slice(0, response.rows.length)) {
      if (password) addSlip({ contest_id: contest.contest_id, name, student_number, username, password })
      else correctSlip(username, name, student_number)
    }
    return response.rows.length
  }
  /** Make the slips of users who were entered together with a rejected row. Sending a row again checks its password. */
  const recoverSlips = async (unconfirmed: RosterRow[]) => {
    const { entrants } = await call<{ entrants: Entrant[] }>('GET', `${path}/entrants`)
    const usernames = new Set(entrants.map((entrant) => entrant.username))
    for (const row of unconfirmed) if (row.status === 'new' && usernames.has(row.username)) await enterSome([row])
    return '' // the roster has stopped, so it must not say "Done"
  }
  const enterAll = async () => {
    let at = done ?? 0
    try {
      setError('')
      while (at < rows.length) {
        setDone(at)
        at += await enterSome(rows.slice(at, at + ROWS_PER_REQUEST))
      }
      setSource({ text: '' })
    } catch (failure) {
      setError(t('stoppedAtLine', rows[at]!.line, (failure as Error).message))
      if (failure instanceof ApiError) await runAction(() => recoverSlips(rows.slice(at + 1, at + ROWS_PER_REQUEST)))
    }
    setDone(undefined)
    entered()
  }
  const choose = (input: HTMLInputElement) => {
    const file = input.files?.[0]
    if (file)
      base64(file)
        .then(
          (data) => setSource({ file: data }),
          (failure: Error) => setError(failure.message),
        )
        .finally(() => {
          input.value = ''
        })
  }
  const busy = done !== undefined
  return (
    <Panel title="roster" wide>
      <p class="dim" id="about-roster">
        {t('aboutRoster')}
      </p>
      <textarea
        rows={5}
        aria-label={t('roster')}
        aria-describedby="about-roster"
        placeholder={t('rosterExample')}
        spellcheck={false}
        disabled={busy}
        value={'text' in source ? source.text : ''}
        onInput={(e) => setSource({ text: e.currentTarget.value })}
      />
      {existing > 0 && (
        <label class="tools high">
          <input type="checkbox" checked={same} onChange={(e) => setSame(e.currentTarget.checked)} />
          {t('sameUsers', existing)}
        </label>
      )}
      <div class="tools">
        {rows.length > 0 && (
          <button
            type="button"
            class="main"
            disabled={busy || (existing > 0 && !same)}
            onClick={() => holdButton(() => makeSlips(enterAll))}
          >
            {busy ? t('enteringPeople', done, rows.length) : t('enterPeople', rows.length)}
          </button>
        )}
        {!busy && (
          <label class="file">
            {t('chooseRosterFile')}
            <input
              class="hidden"
              type="file"
              accept=".csv,.tsv,.txt,.xlsx,.xls"
              onChange={(e) => choose(e.currentTarget)}
            />
          </label>
        )}
      </div>
      {busy && <progress value={done} max={rows.length} aria-label={t('roster')} />}
      {error && <p role="alert">{error}</p>}
      {read?.problems.slice(0, PROBLEMS_SHOWN).map((one, at) => (
        <p key={at} role="alert">
          {describe(one)}
        </p>
      ))}
      {read && read.problems.length > PROBLEMS_SHOWN && (
        <p class="wrong">{t('moreProblems', read.problems.length - PROBLEMS_SHOWN)}</p>
      )}
      {read?.warnings.map((one, at) => (
        <p key={at} class="high">
          {describe(one)}
        </p>
      ))}
      {read && read.unknown_columns.length > 0 && (
        <p class="dim">
          {t('columnsIgnored')} {read.unknown_columns.join(', ')}
        </p>
      )}
      {read?.encoding && 'file' in source && (
        <p class="dim">{t('readAsEncoding', ENCODING_NAMES[read.encoding] ?? read.encoding.toUpperCase())}</p>
      )}
      {rows.length > 0 && !busy && (
        <List
          name="roster"
          small
          rows={rows}
          id={(one) => one.username}
          columns={[
            { title: 'studentNumber', of: (o) => o.student_number || null },
            { title: 'personName', of: (o) => o.name },
            { title: 'entrantGroup', of: (o) => o.group || null, rank: 2 },
            { title: 'username', of: (o) => o.username, rank: 2 },
            {
              title: 'status',
              of: (o) => t(`roster_${o.status}` as Word, o.existing_name || o.username),
              tone: (o) => (o.status === 'existing' ? 'high' : 'dim'),
            },
          ]}
        />
      )}
    </Panel>
  )
}
