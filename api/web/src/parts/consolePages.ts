/** The console's pages, grouped by task, with the permissions of which each needs one. */
import { hasPermission } from '../core/state'
import type { Word } from '../core/words'

export type ConsolePage = readonly [path: string, name: Word, ...permissions: string[]]

const GROUPS: readonly (readonly [name: Word, pages: ConsolePage[]])[] = [
  [
    'dailyWork',
    [
      ['admin/overview', 'overview', 'ViewMonitoring'],
      ['admin/risk', 'risk', 'ViewRisk'],
      ['admin/settlement', 'settlement', 'ExecuteSettlement'],
      [
        'admin/corrections',
        'corrections',
        'FreezeAccount',
        'DepositWithdraw',
        'CreateInstrument',
        'ForceLiquidate',
        'SetSettlementPrice',
      ],
    ],
  ],
  [
    'peopleGroup',
    [
      ['admin/contests', 'contests', 'CreateUser'],
      ['admin/users', 'users', 'ViewUsers'],
      ['admin/accounts', 'accounts', 'ViewAllAccounts'],
      ['admin/announcements', 'publish', 'ManageAnnouncements'],
    ],
  ],
  [
    'marketGroup',
    [
      ['admin/market', 'wholeMarket', 'ViewAllOrders'],
      ['admin/instruments', 'instruments', 'CreateInstrument', 'ModifyInstrument'],
      ['admin/sessions', 'sessions', 'ViewMonitoring'],
      ['admin/simulation', 'simulation', 'ModifyInstrument'],
    ],
  ],
  [
    'system',
    [
      ['admin/audit', 'audit', 'ViewAuditLogs'],
      ['admin/nodes', 'nodes', 'ManageCluster'],
    ],
  ],
]

/** Return the groups with the pages that the user may open. */
export function consoleGroups(): { name: Word; pages: ConsolePage[] }[] {
  const isAllowed = ([, , ...permissions]: ConsolePage) => hasPermission(...permissions)
  return GROUPS.map(([name, pages]) => ({ name, pages: pages.filter(isAllowed) })).filter(({ pages }) => pages.length)
}
