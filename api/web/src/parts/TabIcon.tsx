/** The icons of a phone's tab bar. */

const OUTLINES: Record<string, string> = {
  market: 'M2 15l5-6 4 3 7-8M14 4h4v4',
  trade: 'M3 7h14l-4-4M17 13H3l4 4',
  orders: 'M4 2h12v16H4zM7 7h6M7 10h6M7 13h4',
  positions: 'M2 6h16v11H2zM7 6V3h6v3M2 11h16',
  account: 'M5 3l5 7 5-7M10 10v8M5 10h10M5 14h10',
  cluster: 'M3 3h14v5H3zM3 12h14v5H3z',
  contest: 'M6 3h8v5a4 4 0 0 1-8 0zM6 5H3l3 5M14 5h3l-3 5M10 12v5M6 17h8',
  more: 'M3 5h14M3 10h14M3 15h14',
  admin: 'M10 2l7 3c0 7-3 11-7 13-4-2-7-6-7-13z',
}

export function TabIcon({ name }: { name: string }) {
  return (
    <svg class="tab-icon" viewBox="0 0 20 20" aria-hidden="true">
      <path d={OUTLINES[name]} />
    </svg>
  )
}
