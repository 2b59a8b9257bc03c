/** API types, generated from the OpenAPI and AsyncAPI documents. */
import type { components } from '../types/rest'
import type { components as sockets } from '../types/socket'

/** Make every field required. Fields with a default are optional in requests, but responses always include them. */
type DeepRequired<T> = T extends readonly (infer Row)[]
  ? DeepRequired<Row>[]
  : T extends object
    ? { [K in keyof T]-?: DeepRequired<T[K]> }
    : T
type Rest = { [K in keyof components['schemas']]: DeepRequired<components['schemas'][K]> }
export type About = Rest['About']
export type Account = Rest['Account']
export type AccountEffect = Rest['AccountEffect']
export type AccountFees = Rest['AccountFees']
export type AccountMargin = Rest['AccountMargin']
export type AccountRow = Rest['AccountRow']
export type Alert = Rest['Alert']
export type Announcement = Rest['Announcement']
export type BatchResult = Rest['BatchResult']
export type CashAdjusted = Rest['CashAdjusted']
export type LiquidationCalledOff = Rest['LiquidationCalledOff']
export type OrdersCancelled = Rest['OrdersCancelled']
export type ProductChange = Rest['ProductChange']
export type ProductRow = Rest['ProductRow']
export type Relisted = Rest['Relisted']
export type SettlementCorrection = Rest['SettlementCorrection']
export type TradeBust = Rest['TradeBust']
export type CalendarDefinition = Rest['CalendarDefinition']
export type MonthChange = Rest['ValueChange'] & { instrument_ids: string[] }
export type ChangePreview = Rest['ChangePreview'] & { month_changes?: MonthChange[]; warning?: string | null }
export type Cluster = Rest['ClusterStatus']
export type Conditional = Rest['ConditionalOrder']
export type Contest = Rest['Contest']
export type Entrant = Rest['Entrant']
export type EntrantPair = Rest['EntrantPair']
export type Leaderboard = Rest['Leaderboard']
export type Roster = Rest['Roster']
export type RosterRow = Rest['RosterRow']
export type Standing = Rest['Standing']
export type Totals = Rest['Totals']
export type CtpSettings = Rest['CtpSettings']
export type Decision = Rest['Decision']
export type DryRun = Rest['DryRun']
export type Election = Rest['Election']
export type EquityCurve = Rest['EquityCurve']
export type ErrorBody = Rest['ErrorBody']
export type Flow = Rest['FundsFlow']
export type GeneratedProduct = Rest['GeneratedProduct']
export type GeneratorStatus = Rest['GeneratorStatus']
export type HolidayTable = Rest['HolidayTable']
export type Instrument = Rest['Instrument']
export type InstrumentRow = Rest['InstrumentRow']
export type FundPage = Rest['FundPage']
export type Key = Rest['Key']
export type Liquidation = Rest['Liquidation']
export type LogEntry = Rest['LogEntry']
export type LoginAnswer = Rest['LoginAnswer']
export type Lot = Rest['Lot']
export type MarginSummary = Rest['MarginSummary']
export type NewFactor = Rest['NewFactor']
export type NewKey = Rest['NewKey']
export type Order = Rest['Order']
export type OrderResult = Rest['OrderResult']
export type OrderTable = Rest['OrderTable']
export type Phases = Rest['Phases']
export type Playback = Rest['Playback']
export type Position = Rest['Position']
export type PublicTrade = Rest['PublicTrade']
export type QueryResult = Rest['QueryResult']
export type Ranked = Rest['Ranked']
export type Report = Pick<
  Rest,
  'PerformanceReport' | 'AccountsReport' | 'CapitalReport' | 'StorageReport' | 'SystemReport'
>
export type RecoveryCodes = Rest['RecoveryCodes']
export type RiskParameters = Rest['RiskParameters']
export type RiskRow = Rest['RiskRow']
export type SecondFactor = Rest['SecondFactor']
export type Session = Rest['Session']
export type Settlement = Rest['Settlement']
export type SettlementPreview = Rest['SettlementPreview']
export type SettlementPrices = Rest['SettlementPrices']
export type Statement = Rest['Statement']
export type StatementText = Rest['StatementText']
export type TableProblem = Rest['TableProblem']
export type Trade = Rest['Trade']
export type WholeTrade = Rest['WholeTrade']
export type OrderQueues = Rest['OrderQueues']
export type TradeStatistics = Rest['TradeStatistics']
export type TradingDay = Rest['TradingDay']
export type User = Rest['User']
export type UserRow = Rest['UserRow']
export type FixSession = Rest['FixSession']

type Socket = sockets['schemas']
export type Snapshot = Socket['BookSnapshot']
export type Delta = Socket['BookDelta']
export type Tick = Socket['Tick']
export type Notice = Socket['NoticeEvent']
export type Bar = Socket['Kline']
export type Message =
  | Snapshot
  | Delta
  | Tick
  | Bar
  | Socket['LastPrice']
  | Socket['Trades']
  | Socket['TradeEvent']
  | Socket['OrderEvent']
  | Socket['AccountEvent']
  | Socket['Reset']
  | Socket['Announcement']
  | Socket['ConditionalEvent']
  | Socket['WatchedOrder']
  | Socket['AlertEvent']
  | Socket['LiquidationEvent']
  | Socket['LoginEvent']
  | Notice
export type Reply =
  Socket['SubscribeResponse'] | Socket['AuthResponse'] | Socket['LeaderChange'] | Socket['ErrorMessage']
export type Subscription = Omit<Socket['Subscribe'], 'type' | 'id'>
