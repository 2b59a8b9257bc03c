/** The exchange stores its own remarks and reasons in English, so the pages translate them. */
import { language } from './words'

const CHINESE: [english: RegExp, chinese: string][] = [
  [/^starting capital$/, '初始资金'],
  [/^risk ratio$/, '风险度过高'],
  [/^the contest round is over$/, '本轮比赛已结束'],
  [/^cash adjustment: /, '资金调整：'],
  [/^cash adjustment for log entry (\d+): /, '资金调整（日志序号 $1）：'],
  [/^debt repaid from account (\S+)$/, '由账户 $1 偿还欠款'],
  [/^debt repaid by the insurance fund$/, '由风险准备金偿还欠款'],
  [/^repayment of the debt of account (\S+)$/, '偿还账户 $1 的欠款'],
  [/^contest (K\d+) is paused$/, '比赛 $1 已暂停'],
]

/** Return a remark in the page's language. A user's own text stays as it is. */
export function remarkText(remark: string | null): string | null {
  if (!remark || language.value !== 'zh') return remark
  const known = CHINESE.find(([english]) => english.test(remark))
  return known ? remark.replace(...known) : remark
}
