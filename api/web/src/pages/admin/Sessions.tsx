/** Trading day, phases and trading calendars. */
import type { CalendarDefinition, HolidayTable, Phases, TradingDay } from '../../core/api'
import { exchangeName } from '../../core/products'
import { useQuery } from '../../core/queries'
import { formatTime } from '../../core/format'
import { runAction } from '../../core/results'
import { call } from '../../core/session'
import { describe } from '../../core/tables'
import { t, type Word } from '../../core/words'
import { Form, type Field, type Values } from '../../parts/Form'
import { Page, Panel } from '../../parts/Layout'
import { List } from '../../parts/List'
import { closeMarket, openMarket, useInstruments } from './marketControl'
import { HaltSwitch } from './MarketHalt'
import { RecordForm, type Edit } from './RecordForm'

const PHASES = [
  'closed',
  'pre_open',
  'auction_order',
  'auction_no_cancel',
  'auction_match',
  'continuous',
  'break',
] as const
const hour = (seconds: number) =>
  `${String(Math.floor(seconds / 3600)).padStart(2, '0')}:${String(Math.floor(seconds / 60) % 60).padStart(2, '0')}`
const written = (phases: Phases[]) => phases.map((one) => `${hour(one.start)}-${hour(one.end)} ${one.phase}`).join('\n')

/** Parse lines like "09:00-10:15 continuous". Throws an Error that quotes the first bad line. */
function read(text: string): Phases[] {
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter(Boolean)
    .map((line) => {
      const found = /^(\d{1,2}):([0-5]\d)\s*[-–~]\s*(\d{1,2}):([0-5]\d)\s+(\w+)$/.exec(line.normalize('NFKC'))
      if (!found || !(PHASES as readonly string[]).includes(found[5]!))
        throw new Error(t('invalidLine', line, '09:00-10:15 continuous'))
      const [, h1, m1, h2, m2, phase] = found as unknown as [string, string, string, string, string, string]
      return { start: Number(h1) * 3600 + Number(m1) * 60, end: Number(h2) * 3600 + Number(m2) * 60, phase }
    })
}

/** Have the server parse a pasted list of days. Throws an Error that names every bad line. */
async function readDays(text: string): Promise<{ days: string[]; warnings: string[] }> {
  if (!text) return { days: [], warnings: [] }
  const table = await call<HolidayTable>('POST', '/admin/holidays/read-table', { text })
  if (table.problems.length) throw new Error(table.problems.map(describe).join(' · '))
  const ignored = table.unknown_columns.length ? [`${t('columnsIgnored')} ${table.unknown_columns.join(', ')}`] : []
  return {
    days: [...table.holidays, ...table.weekends].sort(),
    warnings: [...ignored, ...table.warnings.map(describe)],
  }
}

const calendarFields = ({ day, night, holidays }: CalendarDefinition): Field[] => [
  { name: 'day', label: 'daySession', type: 'textarea', value: written(day) },
  { name: 'night', label: 'nightSession', type: 'textarea', optional: true, value: written(night) },
  { name: 'holidays', label: 'holidays', type: 'textarea', optional: true, value: holidays.join(' ') },
]

async function readCalendar(id: string): Promise<CalendarDefinition> {
  const { calendars } = await call<{ calendars: CalendarDefinition[] }>('GET', '/admin/calendar')
  return calendars.find((one) => one.calendar_id === id)! // calendars are never deleted
}

export default function Sessions() {
  const { data: day, error, refetch } = useQuery<TradingDay>('/admin/session', 2_000)
  const { data: defined, refetch: refetchCalendars } = useQuery<{ calendars: CalendarDefinition[] }>('/admin/calendar')
  const force = async ({ exchange, phase }: Values) => {
    await call('POST', `/admin/session/${exchange}`, { phase })
    refetch()
  }
  const change = async ({ changes, shown, current }: Edit<CalendarDefinition>) => {
    const hours = (name: 'day' | 'night') => (name in changes ? read(String(changes[name])) : current[name])
    const { days, warnings } =
      'holidays' in changes ? await readDays(String(changes.holidays)) : { days: shown.holidays, warnings: [] }
    const added = days.filter((date) => !shown.holidays.includes(date))
    const kept = current.holidays.filter((date) => days.includes(date) || !shown.holidays.includes(date))
    await call('POST', '/admin/calendar', {
      ...current,
      day: hours('day'),
      night: hours('night'),
      holidays: [...new Set([...kept, ...added])].sort(),
    })
    refetchCalendars()
    refetch()
    return [t('done'), ...warnings].join(' · ')
  }
  const holidays = async (values: Values) => {
    const { days, warnings } = await readDays(String(values.days))
    const { calendars, changed } = await call<{ calendars: string[]; changed: string[] }>('POST', '/admin/holidays', {
      holidays: days,
    })
    if (!calendars.length) throw new Error(t('noCalendars'))
    refetchCalendars()
    return [changed.length ? changed.join(', ') : t('nothingChanged'), ...warnings].join(' · ')
  }
  const { listed, reload } = useInstruments()
  const turn = (change: () => Promise<string>) => () =>
    runAction(async () => {
      const result = await change()
      refetch()
      reload()
      return result
    })
  const names = [...new Set(day?.calendars.flatMap((one) => [one.exchange_id, one.calendar_id]) ?? [])]
  return (
    <Page
      title="sessions"
      about={`${t('tradingDay')} ${day?.trading_day ?? '–'}${day?.settling ? `, ${t('settling')}` : ''}`}
    >
      <div class="tools">
        <button type="button" onClick={turn(openMarket)}>
          {t('openMarket')}
        </button>
        <button type="button" onClick={turn(closeMarket)}>
          {t('closeMarket')}
        </button>
        <span class="dim">
          {listed && t('instrumentsTrading', listed.filter((one) => one.phase === 'continuous').length, listed.length)}{' '}
          {t(day?.calendars.length === 0 ? 'noCalendars' : 'aboutMarketSwitch')}
        </span>
      </div>
      {day?.calendars.length !== 0 && (
        <List
          name="sessions"
          rows={day?.calendars}
          error={error}
          id={(one) => one.calendar_id}
          columns={[
            { title: 'calendar', of: (o) => o.calendar_id },
            { title: 'exchange', of: (o) => exchangeName(o.exchange_id) },
            {
              title: 'phase',
              of: (o) => t(o.phase as Word),
              show: (o) => (
                <>
                  <span class={`dot ${o.phase}`} /> {t(o.phase as Word)}
                </>
              ),
            },
            { title: 'until', of: (o) => formatTime(o.next_change_ns, 'moment') },
            { title: 'lastHoliday', of: (o) => o.last_holiday, rank: 2 },
          ]}
        />
      )}
      <div class="panels">
        <HaltSwitch changed={reload} />
        {names.length > 0 && (
          <Panel title="forcePhase">
            <p class="dim">{t('aboutForce')}</p>
            <Form
              action="forcePhase"
              send={force}
              fields={[
                { name: 'exchange', label: 'calendar', type: 'select', options: names.map((one) => [one, one]) },
                { name: 'phase', label: 'phase', type: 'select', options: PHASES.map((one) => [one, t(one)]) },
              ]}
            />
          </Panel>
        )}
        <Panel title="holidays">
          <Form
            action="add"
            send={holidays}
            fields={[{ name: 'days', label: 'holidays', type: 'textarea', hint: '2027-01-01 2027-02-08' }]}
          />
        </Panel>
        {defined?.calendars.map((one) => (
          <Panel key={one.calendar_id} wide>
            <details>
              <summary>
                <b>{one.calendar_id}</b> {t('calendar')}
              </summary>
              <RecordForm
                wide
                record={one}
                fields={calendarFields}
                read={() => readCalendar(one.calendar_id)}
                save={change}
              />
            </details>
          </Panel>
        ))}
      </div>
    </Page>
  )
}
