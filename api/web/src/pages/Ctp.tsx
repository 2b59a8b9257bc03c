/** Settings for CTP programs, and the libraries that replace the vendor's. */
import { useEffect, useRef, useState } from 'preact/hooks'
import type { CtpSettings } from '../core/api'
import '../core/ctpWords'
import { useQuery } from '../core/queries'
import { ApiError, download } from '../core/session'
import { account, accounts, me } from '../core/state'
import { t, type Word } from '../core/words'
import { Loading, Page, Pairs, Panel } from '../parts/Layout'

const NAMES = {
  windows: ['thosttraderapi_se.dll', 'thostmduserapi_se.dll'],
  linux: ['libthosttraderapi_se.so', 'libthostmduserapi_se.so'],
} as const
type System = keyof typeof NAMES
type Note = { word: Word; values?: string[]; wrong?: boolean } | { error: string }

const READ_BYTES = 32 << 20 // a CTP library has about 6 MB
const BROKER_BYTES = 10

export default function Ctp() {
  const { data, error } = useQuery<CtpSettings>('/api/ctp')
  const [system, setSystem] = useState<System>(/Linux x86/.test(navigator.userAgent) ? 'linux' : 'windows')
  return (
    <Page title="ctp">
      <p>{t('ctpAbout')}</p>
      {data ? (
        <div class="panels ctp">
          <Libraries offer={data} system={system} setSystem={setSystem} />
          <Panel title="ctpReplace">
            <ol>
              <li>{t('ctpClose')}</li>
              <li>{t('ctpRename', ...NAMES[system])}</li>
              <li>{t('ctpCopy')}</li>
            </ol>
            <p>{t('ctpBack')}</p>
            <p class="dim">{t('ctpCommands')}</p>
            <code>qaexchange ctp swap DIR</code>
            <code>qaexchange ctp restore DIR</code>
          </Panel>
          <Connection offer={data} />
        </div>
      ) : (
        <Loading error={error} />
      )}
    </Page>
  )
}

function Libraries(props: { offer: CtpSettings; system: System; setSystem: (system: System) => void }) {
  const { offer, system, setSystem } = props
  const [version, setVersion] = useState('') // no default: a wrong version puts calls in the wrong slots
  const [note, setNote] = useState<Note>()
  const [busy, setBusy] = useState(false)
  const shown = useRef(true)
  useEffect(() => () => void (shown.current = false), [])

  const identify = async (file: File) => {
    const found = examine(await file.slice(0, READ_BYTES).arrayBuffer())
    const usable = !found.is32Bit && offer.versions.includes(found.version)
    const fault = found.is32Bit ? 'ctp32' : found.version ? 'ctpUnknown' : 'ctpNoVersion'
    const word = !usable ? fault : found.isOurs ? 'ctpOurs' : 'ctpFound'
    setNote({ word, values: [file.name, found.version], wrong: !usable })
    setVersion(usable ? found.version : '')
    if (usable) setSystem(found.system)
  }
  const fetchArchive = async (event: SubmitEvent) => {
    event.preventDefault()
    setBusy(true)
    while (shown.current) {
      try {
        await download(`/api/ctp/libraries/${system}/${version}`, `qaexchange-ctp-${version}-${system}.zip`)
        setNote(undefined)
        break
      } catch (error) {
        const wait_ms = error instanceof ApiError ? Number(error.body.details.retry_after_ms ?? 0) : 0
        setNote(wait_ms ? { word: 'ctpBuilding' } : { error: (error as Error).message })
        if (!wait_ms) break
        await new Promise((done) => setTimeout(done, wait_ms))
      }
    }
    setBusy(false)
  }
  const isWrong = note && ('error' in note || note.wrong)
  return (
    <Panel title="ctpGet">
      <p>{t('ctpFind', NAMES[system][0])}</p>
      <div class="ends">
        <label class="file">
          {t('ctpFile')}
          <input
            class="hidden"
            type="file"
            onChange={({ currentTarget: { files } }) => files?.[0] && identify(files[0])}
          />
        </label>
      </div>
      <form class="form" onSubmit={fetchArchive}>
        <label>
          {t('ctpSystem')}
          <select name="system" value={system} onChange={(event) => setSystem(event.currentTarget.value as System)}>
            <option value="windows">Windows</option>
            <option value="linux">Linux</option>
          </select>
        </label>
        <label>
          {t('ctpVersion')}
          <select name="version" value={version} onChange={(event) => setVersion(event.currentTarget.value)}>
            {['', ...offer.versions].map((one) => (
              <option key={one} value={one}>
                {one || '–'}
              </option>
            ))}
          </select>
        </label>
        <div class="ends">
          <button class="main" disabled={busy || !version || !offer.systems.includes(system)}>
            {t('ctpDownload')}
          </button>
          <output role={isWrong ? 'alert' : 'status'} class={isWrong ? 'wrong' : ''}>
            {note && ('error' in note ? note.error : t(note.word, ...(note.values ?? [])))}
          </output>
        </div>
      </form>
      {!offer.systems.includes(system) && (
        <p class="notice high">
          {t('ctpNoCompiler')} <code>pip install 'qaexchange[ctp]'</code>
        </p>
      )}
    </Panel>
  )
}

function Connection({ offer }: { offer: CtpSettings }) {
  const local = offer.local_port ? [`tcp://${location.hostname}:${offer.local_port}`] : []
  const fronts = offer.fronts.length ? offer.fronts : local
  return (
    <Panel title="ctpSettings">
      {!fronts.length && <p class="notice high">{t('ctpNoFront')}</p>}
      <Pairs
        of={[
          ['ctpFront', fronts.length ? fronts.map((one) => <code key={one}>{one}</code>) : undefined],
          ['ctpBroker', <code>{brokerId()}</code>],
          ['ctpUser', <code>{me.value?.username}</code>],
          ['ctpPassword', t('ctpOwnPassword')],
          ['ctpApp', t('ctpAny')],
        ]}
      />
      <p class="dim">{t('ctpAccounts')}</p>
      <p class="dim">{t('ctpKey')}</p>
    </Panel>
  )
}

/** Return a BrokerID for the chosen account. Its name is preferred, since that also fits a contest's next round. */
function brokerId(): string {
  if (!account.value) return '9999'
  const name = account.value.account_name.replace(/ #\d+$/, '')
  const start = name.slice(0, new TextEncoder().encodeInto(name, new Uint8Array(BROKER_BYTES)).read).trim()
  const isUnique = accounts.value.filter((one) => one.account_name.startsWith(start)).length === 1
  const isText = /^(?!\d{8,}$)[ -~\u4e00-\u9fa5]+$/.test(start) // that GBK has, and not an account's number
  return isUnique && isText ? start : account.value.account_id.replace('ACC_', '')
}

/** Read a library's system and version, as api/ctp/library/binaries.py does. The futures API has versions from 6. */
function examine(file: ArrayBuffer): { system: System; is32Bit: boolean; isOurs: boolean; version: string } {
  const text = new TextDecoder('latin1').decode(file)
  const isWindows = text.startsWith('MZ')
  const version = /[^0-9.](\d{1,4}\.\d{1,4}\.\d{1,4})_/.exec(text)?.[1] ?? ''
  return {
    system: isWindows ? 'windows' : 'linux',
    is32Bit: isWindows ? text.slice(0, 1024).includes('PE\0\0L\x01') : text.startsWith('\x7fELF\x01'),
    isOurs: text.includes('qaexchange-ctp-stamp:'),
    version: text.includes('CreateFtdc') && parseInt(version) >= 6 ? version : '',
  }
}
