/** Audit log, and the Raft log entry behind each record. */
import type { Decision, LogEntry } from '../../core/api'
import { useQuery, usePages } from '../../core/queries'
import { formatTime, money } from '../../core/format'
import { filter, go, route } from '../../core/route'
import { inLanguage, t, type Word } from '../../core/words'
import { Page, Pairs, Panel, Loading } from '../../parts/Layout'
import { List } from '../../parts/List'
import { ACTIONS_ZH, FIELDS_ZH } from './auditWords'

const MONEY = ['amount', 'capital']
const UNLISTED = ['request_id', 'seed'] // a class must not see the seed; the log entry has it

/** Name an action in words: AdjustCash becomes "Adjust cash". */
function actionOf({ action_name, values }: Decision): string {
  if (action_name === 'AttemptLogin') return t(values?.success ? 'auditLogin' : 'auditFailedLogin')
  if (action_name === 'FreezeAccount' && values?.freeze_type === 'none') return t('auditUnfreeze')
  const english = action_name.replace(/(?<=[a-z])[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`)
  return inLanguage([ACTIONS_ZH[action_name] ?? english, english])
}

/** Replace an action's Chinese name with the one that the API knows. */
const filterValue = (typed: string) =>
  Object.keys(ACTIONS_ZH).findLast((action) => ACTIONS_ZH[action] === typed) ?? typed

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

/** List the values that a request set, or else say why it was rejected. */
function detailsOf({ values, details }: Decision): string {
  if (!values) return typeof details === 'string' ? details : ''
  return Object.entries(values)
    .filter(([name, value]) => !UNLISTED.includes(name) && String(value ?? '') !== '')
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

function All() {
  const names = ['user_id', 'account_id', 'action'] as const
  const asked = [...names, 'automatic']
    .map((name) => [name, route.value.query.get(name) ?? ''] as const)
    .filter(([, value]) => value)
  const { rows, total, error, warning, more } = usePages<Decision>(
    `/admin/audit/logs?${new URLSearchParams(Object.fromEntries(asked))}`,
    'logs',
  )
  return (
    <Page
      title="audit"
      tools={
        <span class="tools">
          {names.map((name) => (
            <input
              key={name}
              type="search"
              aria-label={name}
              placeholder={fieldName(name)}
              value={route.value.query.get(name) ?? ''}
              onChange={(e) => filter(name, filterValue(e.currentTarget.value.trim()))}
            />
          ))}
          <label>
            <input
              type="checkbox"
              checked={route.value.query.get('automatic') === 'false'}
              onChange={(e) => filter('automatic', e.currentTarget.checked ? 'false' : '')}
            />{' '}
            {t('hideAutomatic')}
          </label>
        </span>
      }
    >
      {warning && (
        <p class="high" role="note">
          {warning}
        </p>
      )}
      <List
        name="audit"
        rows={rows}
        total={total}
        error={error}
        more={more}
        id={(one) => one.log_id}
        open={(one) => go('admin', 'audit', String(one.log_index))}
        columns={[
          { title: 'time', of: (o) => formatTime(o.time_ns, 'moment') },
          { title: 'userId', of: (o) => o.user_id },
          { title: 'action', of: actionOf, show: (o) => <span title={o.action_name}>{actionOf(o)}</span> },
          { title: 'subject', of: (o) => o.subject },
          {
            title: 'result',
            of: (o) => t(o.result === 'FAILED' ? 'rejected' : (o.result as Word)),
            tone: (o) => (o.code ? 'wrong' : ''),
          },
          { title: 'address', of: originOf, rank: 2 },
          { title: 'details', of: detailsOf, rank: 3 },
        ]}
      />
    </Page>
  )
}

/** One entry of the replicated log, decoded. */
function Entry({ index }: { index: string }) {
  const { data, error } = useQuery<LogEntry>(`/admin/log/${index}`)
  if (!data)
    return (
      <Page title="audit">
        <Loading error={error} />
      </Page>
    )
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
