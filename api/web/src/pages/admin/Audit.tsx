/** Audit log, and the Raft log entry behind each record. */
import { useEffect, useState } from 'preact/hooks'
import type { Decision, LogEntry } from '../../core/api'
import { useQuery, usePages } from '../../core/queries'
import { formatTime, money } from '../../core/format'
import { filter, go, route } from '../../core/route'
import { hasPermission } from '../../core/state'
import { inLanguage, t, type Word } from '../../core/words'
import { Page, Pairs, Panel, LoadingPage } from '../../parts/Layout'
import { List } from '../../parts/List'
import { ACTIONS_ZH, FIELDS_ZH, NOTES_ZH } from './auditWords'
import { personColumn } from './People'

const TYPING_MS = 300 // each search is a query of the history
const LINKED_FILTERS = ['user_id', 'account_id'] // only a link sets these
const MONEY = ['amount', 'capital']
const UNLISTED = ['request_id', 'success', 'repeated', 'seed'] // a class must not see the seed; the log entry has it

/** Name an action in words: AdjustCash becomes "Adjust cash". */
function actionName(action: string): string {
  const english = action.replace(/(?<=[a-z])[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
  return inLanguage([ACTIONS_ZH[action] ?? NOTES_ZH[action] ?? english, english])
}

function actionOf({ action_name, values }: Decision): string {
  if (action_name === 'AttemptLogin') return t(values?.success ? 'auditLogin' : 'auditFailedLogin')
  if (action_name === 'FreezeAccount' && values?.freeze_type === 'none') return t('auditUnfreeze')
  return actionName(action_name)
}

function resultOf({ result, values }: Decision): string {
  if (values?.repeated) return t('nothingChanged')
  return t(result === 'FAILED' ? 'rejected' : (result as Word))
}

function fieldName(name: string): string {
  const english = name.replaceAll('_', ' ')
  return inLanguage([FIELDS_ZH[name] ?? english, english])
}

function text(name: string, value: unknown): string {
  if (Array.isArray(value)) return value.map((item) => text(name, item)).join(', ')
  if (value && typeof value === 'object') return Object.values(value).join(' ')
  if (MONEY.includes(name)) return t('yuan', money(Number(value)))
  return name.endsWith('_ns') && Number(value) > 1e18 ? formatTime(Number(value), 'moment') : String(value)
}

/** List the values that a request set and that no other column shows, or else say why it was rejected. */
function detailsOf({ values, details, subject, ip_address }: Decision): string {
  if (!values) return typeof details === 'string' ? details : ''
  return Object.entries(values)
    .filter(([name, value]) => !UNLISTED.includes(name) && String(value ?? '') !== '')
    .filter(([name, value]) => !(value === subject && name.endsWith('_id')) && value !== ip_address)
    .map(([name, value]) => `${fieldName(name)}: ${text(name, value)}`)
    .join('; ')
}

/** Name the client's address, and the API key if it used one. */
function originOf({ ip_address, key_id }: Decision) {
  return key_id ? `${ip_address} (key ${key_id})` : ip_address
}

export default function Audit({ path }: { path: string[] }) {
  return path[0] ? <Entry index={path[0]} /> : <All />
}

/** Return the server's filters for the page's address. Automatic records are hidden unless it asks for them. */
function filtersOf(query: URLSearchParams): URLSearchParams {
  const filters = new URLSearchParams()
  for (const name of ['search', 'action', ...LINKED_FILTERS]) {
    const value = query.get(name)?.trim()
    if (value) filters.set(name, value)
  }
  const automatic = query.get('automatic') ?? 'false'
  if (automatic !== 'all') filters.set('automatic', automatic)
  return filters
}

function All() {
  const { query } = route.value
  const wanted = filtersOf(query).toString()
  const [asked, ask] = useState(wanted)
  useEffect(() => {
    const timer = setTimeout(ask, TYPING_MS, wanted)
    return () => clearTimeout(timer)
  }, [wanted])
  const { rows, total, error, warning, more } = usePages<Decision>(`/admin/audit/logs?${asked}`, 'logs')
  const action = query.get('action') ?? ''
  const actions = [...new Set([...Object.keys(ACTIONS_ZH), action])].filter(Boolean)
  const tools = (
    <>
      <select aria-label={t('action')} value={action} onChange={(e) => filter('action', e.currentTarget.value)}>
        <option value="">{t('allActions')}</option>
        {actions.map((name) => (
          <option key={name} value={name}>
            {actionName(name)}
          </option>
        ))}
      </select>
      <label>
        <input
          type="checkbox"
          checked={(query.get('automatic') ?? 'false') !== 'false'}
          onChange={(e) => filter('automatic', e.currentTarget.checked ? 'all' : '')}
        />{' '}
        {t('showAutomatic')}
      </label>
      {LINKED_FILTERS.filter((name) => query.get(name)).map((name) => (
        <button key={name} type="button" onClick={() => filter(name, '')}>
          {fieldName(name)}: {query.get(name)} ×
        </button>
      ))}
    </>
  )
  return (
    <Page title="audit">
      {warning && (
        <p class="high" role="note">
          {warning}
        </p>
      )}
      <List
        name="audit"
        search={{ name: 'search', hint: 'findRecords' }}
        tools={tools}
        rows={rows}
        total={total}
        error={error}
        more={more}
        id={(one) => one.log_id}
        open={hasPermission('ManageCluster') ? (one) => go('admin', 'audit', String(one.log_index)) : undefined}
        columns={[
          { title: 'time', of: (o) => formatTime(o.time_ns, 'moment') },
          personColumn<Decision>('actor', (o) => o.user_id),
          {
            title: 'action',
            of: actionOf,
            show: (o) => <span title={o.action_name}>{actionOf(o)}</span>,
            tone: (o) => (o.code ? 'wrong' : ''),
          },
          personColumn<Decision>('subject', (o) => o.subject),
          {
            title: 'result',
            of: resultOf,
            tone: (o) => (o.code ? 'wrong' : ''),
            rank: 2,
          },
          {
            title: 'details',
            of: detailsOf,
            show: (o) => (
              <span class="clipped" title={detailsOf(o)}>
                {detailsOf(o)}
              </span>
            ),
            tone: () => 'fills',
            rank: 3,
          },
          { title: 'address', of: originOf, tone: () => 'dim', rank: 2 },
        ]}
      />
    </Page>
  )
}

/** One entry of the replicated log, decoded. */
function Entry({ index }: { index: string }) {
  const { data, error } = useQuery<LogEntry>(`/admin/log/${index}`)
  if (!data) return <LoadingPage title="audit" error={error} />
  return (
    <Page title="audit" about={`${t('entry')} ${data.index}`}>
      <Pairs
        of={[
          ['time', formatTime(data.time_ns, 'moment')],
          ['term', data.term],
          ['stateHash', <code key="hash">{data.state_hash ?? '–'}</code>],
        ]}
      />
      {data.commands.map((one, i) => (
        <Panel key={i} wide>
          <h2>{one.command}</h2>
          <pre>{JSON.stringify(one.fields, null, 2)}</pre>
        </Panel>
      ))}
    </Page>
  )
}
