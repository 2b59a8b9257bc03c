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

/** The effect of settling now. It visits every account, so it reloads only on request or when `inputs` change. */
export function SettlementPreview({ inputs }: { inputs: string }) {
  const [{ preview, error }, set] = useState<{ preview?: Preview; error: string }>({ error: '' })
  const [requested, request] = useState(0)
  useEffect(() => {
    let current = true
    set({ error: '' })
    call<Preview>('POST', '/admin/settlement/preview', {}).then(
      (preview) => current && set({ preview, error: '' }),
      (failure: Error) => current && set({ error: failure.message }),
    )
    return () => {
      current = false
    }
  }, [inputs, requested])
  return (
    <Panel title="preview" tools={<Button label="refreshPreview" onClick={() => request(requested + 1)} />}>
      {!preview ? (
        <Loading error={error} />
      ) : (
        <>
          {preview.blocked && !mayCloseMarket() && <p class="high">{t('waitBeforeSettling')}</p>}
          <Pairs
            of={[
              ['nextDay', preview.next_trading_day],
              ['withPositions', preview.accounts_total],
              ['wouldLiquidate', preview.liquidations_total, preview.liquidations_total ? 'wrong' : ''],
              [
                'wouldExpire',
                preview.prices
                  .filter((one) => one.expires)
                  .map((one) => one.instrument_id)
                  .join(', ') || undefined,
              ],
            ]}
          />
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

/** Return what a user agrees to: the old and new values, and whether anybody is liquidated. */
const effectOf = ({ changes, month_changes, liquidations_total }: ChangePreview) =>
  JSON.stringify([changes, month_changes, liquidations_total > 0])

/**
 * Return a dialog to render, and a function that previews a change in it and asks the user to confirm.
 * That function resolves to false if nothing would change, and throws Declined if the user declines.
 * If the change would do something else by then, it asks again. With `byMonth`, the dialog names the months that change.
 */
export function useChangeConfirmation(
  subject: string,
  labels: Record<string, Word>,
  { byMonth = false } = {},
): [VNode | undefined, (path: string, change: object) => Promise<boolean>] {
  const [open, set] = useState<{ preview: ChangePreview; isAgain: boolean; answer: (confirmed: boolean) => void }>()
  const confirm = async (path: string, change: object) => {
    let confirmed = ''
    for (;;) {
      const preview = await call<ChangePreview>('POST', `${path}/preview`, change)
      if (!preview.changes.length && !preview.month_changes?.length) return false
      if (effectOf(preview) === confirmed) return true
      const isAgain = confirmed !== ''
      if (!(await new Promise<boolean>((answer) => set({ preview, isAgain, answer })))) throw new Declined()
      confirmed = effectOf(preview)
    }
  }
  if (!open) return [undefined, confirm]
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
      {open.isAgain && <p role="alert">{t('previewChanged')}</p>}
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
          ['wouldLiquidate', preview.liquidations_total, preview.liquidations_total ? 'wrong' : ''],
          ['ordersOutsideLimits', preview.orders_outside_limits],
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
  return [dialog, confirm]
}
