/** Previews that administrators see before a settlement or a change of margins and limits. */
import type { VNode } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import type { AccountEffect, ChangePreview, Cluster, MonthChange, SettlementPreview as Preview } from '../core/api'
import { money, percent } from '../core/format'
import { Declined } from '../core/questions'
import { useQuery } from '../core/queries'
import { href } from '../core/route'
import { call } from '../core/session'
import { t, type Word } from '../core/words'
import { confirming, ConsequenceList, isOutdated } from '../pages/admin/Consequences'
import { mayCloseMarket } from '../pages/admin/marketControl'
import { personColumn } from '../pages/admin/People'
import { moneyColumn, profitColumn } from './columns'
import { Button } from './Button'
import { Loading, Pairs, Panel } from './Layout'
import { List } from './List'

export function OverdueSettlement() {
  const { data } = useQuery<Cluster>('/api/cluster', 5_000)
  return data?.settlement_warning ? (
    <p role="alert" class="wrong">
      {t('settlementOverdue')} <a href={href('admin', 'settlement')}>{t('settlement')}</a>
    </p>
  ) : null
}

function Effects({
  name,
  rows,
  total,
  prices,
}: {
  name: Word
  rows: AccountEffect[]
  total: number
  prices?: boolean
}) {
  if (!total) return null
  return (
    <>
      <h2>
        {t(name)}
        {rows.length < total && (
          <small>
            {' '}
            {rows.length} / {total}
          </small>
        )}
      </h2>
      <List<AccountEffect>
        small
        name={t(name)}
        rows={rows}
        pageSize={5}
        id={(one) => one.account_id}
        columns={[
          personColumn<AccountEffect>('account', (o) => o.account_id),
          moneyColumn('balance', (o) => o.balance, 2),
          ...(prices ? [profitColumn<AccountEffect>('balanceChange', (o) => o.balance_change)] : []),
          {
            title: 'margin',
            of: (o) => o.margin,
            show: (o) => `${money(o.margin_before)} → ${money(o.margin)}`,
            rank: prices ? 3 : 2,
          },
          { title: 'riskRatio', of: (o) => o.risk_ratio, show: (o) => percent(o.risk_ratio), rank: 2 },
          {
            title: 'riskLevel',
            of: (o) => [...new Set([o.risk_level_before, o.risk_level])].map((one) => t(one as Word)).join(' → '),
            tone: (o) => (o.risk_level === 'liquidation' ? 'wrong' : ''),
          },
        ]}
      />
    </>
  )
}

interface SettlementForecast {
  preview?: Preview
  lastShown?: Preview // the user confirms this one, even while the next one loads
  error: string
  reload: () => void
}

/** Preview settling now. That visits every account, so it reloads only on request or when `inputs` change. */
export function useSettlementPreview(inputs: string | undefined): SettlementForecast {
  const [found, set] = useState<Omit<SettlementForecast, 'reload'>>({ error: '' })
  const [requested, request] = useState(0)
  useEffect(() => {
    if (!inputs) return
    let current = true
    set(({ lastShown }) => ({ lastShown, error: '' }))
    call<Preview>('POST', '/admin/settlement/preview', {}).then(
      (preview) => current && set({ preview, lastShown: preview, error: '' }),
      (failure: Error) => current && set(({ lastShown }) => ({ lastShown, error: failure.message })),
    )
    return () => {
      current = false
    }
  }, [inputs, requested])
  return { ...found, reload: () => request((count) => count + 1) }
}

export function SettlementPreview({ preview, error, reload }: SettlementForecast) {
  const expiring = (preview?.prices ?? []).filter((price) => price.expires).map((price) => price.instrument_id)
  return (
    <Panel title="preview" tools={<Button label="refreshPreview" onClick={reload} />}>
      {!preview ? (
        <Loading error={error} />
      ) : (
        <>
          {preview.blocked && !mayCloseMarket() && <p class="high">{t('waitBeforeSettling')}</p>}
          <Pairs
            of={[
              ['nextDay', preview.next_trading_day],
              ['withPositions', preview.accounts_total],
            ]}
          />
          <ConsequenceList preview={preview} isAgain={false} />
          {expiring.length > 0 && (
            <p>
              <span class="dim">{t('wouldExpire')}</span> {expiring.join(', ')}
            </p>
          )}
          <Effects prices name="wouldLiquidate" rows={preview.liquidations} total={preview.liquidations_total} />
          <Effects prices name="largestChanges" rows={preview.accounts} total={preview.accounts_total} />
        </>
      )}
    </Panel>
  )
}

const fromTo = (change: Pick<MonthChange, 'old' | 'new'>) => `${change.old ?? '–'} → ${change.new ?? '–'}`

/** A product's changed terms, with the months that have the same old and new value in one row. */
function MonthChanges({ rows, label }: { rows: MonthChange[]; label: (name: string) => Word }) {
  return (
    <List
      small
      name={t('listedMonths')}
      rows={rows}
      id={(row) => `${row.name} ${row.instrument_ids[0]}`}
      columns={[
        { title: 'changedTerm', of: (o) => t(label(o.name)), tone: () => 'wraps' },
        { title: 'oldAndNew', of: fromTo },
        {
          title: 'contractMonths',
          of: (o) => o.instrument_ids.map((id) => id.split('.').at(-1)).join(', '),
          tone: () => 'wraps',
        },
      ]}
    />
  )
}

type SendChange = <T>(path: string, change: object) => Promise<T | undefined>

/**
 * Return a dialog to render, and a function that previews a change in it, asks the user, and makes the change.
 * That function resolves to undefined if nothing would change, and throws Declined if the user declines.
 * If the change would do more by then, it asks again. With `byMonth`, the dialog names the months that change.
 */
export function useConfirmedChange(
  subject: string,
  labels: Record<string, Word>,
  { byMonth = false } = {},
): [VNode | undefined, SendChange] {
  const [open, set] = useState<{ preview: ChangePreview; isAgain: boolean; answer: (confirmed: boolean) => void }>()
  const send = async <T,>(path: string, change: object) => {
    for (let isAgain = false; ; isAgain = true) {
      const preview = await call<ChangePreview>('POST', `${path}/preview`, change)
      if (!preview.changes.length && !preview.month_changes?.length) return undefined
      if (!(await new Promise<boolean>((answer) => set({ preview, isAgain, answer })))) throw new Declined()
      try {
        return await call<T>('PUT', path, { ...change, ...confirming(preview) })
      } catch (error) {
        if (!isOutdated(error)) throw error
      }
    }
  }
  if (!open) return [undefined, send]
  const { preview } = open
  const close = (confirmed: boolean) => {
    set(undefined)
    open.answer(confirmed)
  }
  const label = (name: string) => labels[name] ?? (name as Word)
  const dialog = (
    <dialog
      ref={(element) => {
        if (element && !element.open) element.showModal()
      }}
      style={{ width: 'min(860px, 94vw)', display: 'grid', gap: '12px' }}
      aria-label={t('confirmChange')}
      onClose={() => close(false)}
    >
      <h2>
        {t('confirmChange')} · {subject}
      </h2>
      <ConsequenceList preview={preview} isAgain={open.isAgain} />
      {preview.warning && (
        <p class="high" role="note">
          {preview.warning}
        </p>
      )}
      {byMonth && preview.month_changes?.length ? (
        <MonthChanges rows={preview.month_changes} label={label} />
      ) : (
        <Pairs of={preview.changes.map((one) => [label(one.name), fromTo(one)])} />
      )}
      <Pairs
        of={[
          ['levelChanges', preview.accounts_total],
          ['overPositionLimit', preview.accounts_over_position_limit],
        ]}
      />
      <Effects name="levelChanges" rows={preview.accounts} total={preview.accounts_total} />
      <div class="ends">
        <button type="button" autofocus onClick={() => close(false)}>
          {t('keepValues')}
        </button>
        <button type="button" class={preview.liquidations_total ? 'bad' : 'main'} onClick={() => close(true)}>
          {t('applyChange')}
        </button>
      </div>
    </dialog>
  )
  return [dialog, send]
}
