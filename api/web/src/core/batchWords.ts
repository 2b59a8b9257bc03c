/** Texts of the batch order page. They load with that page. */
import { addTexts, type Translation } from './words'

const TEXTS = {
  fixTable: ['表格有误，未发送任何委托。', 'The table has errors. Nothing was sent.'],
  ignoreColumns: ['忽略这些列：', 'Ignore these columns:'],
  confirmMarket: [
    '以下各行没有价格，按市价单发送。行号：',
    'These rows have no price. Send them as market orders: row',
  ],
  aboutBatch: [
    '粘贴或打开表格，列为：合约、买卖、开平、手数、价格（数字或“市价”）。先预览，再发送。',
    'Paste or open a table with the columns instrument, direction, offset, volume and price (a number or “market”). Preview it, then send it.',
  ],
  sendAll: ['全部发送', 'Send all'],
  fundsAfterRows: ['前面各行之后，可用资金仅剩 {0}', 'The earlier rows leave only {0} available'],
  lotsAfterRows: ['前面各行之后，最多还可委托 {0} 手', 'The earlier rows leave room for only {0:lot}'],
  dependsOnRows: ['可能被拒绝，取决于第 {0} 行', 'May be rejected, depending on row {0}'],
  rowUnanswered: ['尚无响应，再次发送不会重复下单', 'No response yet. Sending again places it only once'],
  rowsLeftOut: ['{0} 行已发送或会被拒绝，本次不发送。', 'Left out as sent or rejected: {0:row}.'],
  rowsMayBeSent: [
    '此前的发送未收到响应，委托可能已经生效。',
    'An earlier attempt got no response, so its orders may have been placed.',
  ],
  confirmLargeRows: [
    '以下各行超过 {0} 手：第 {1} 行。确认发送？',
    'These rows have more than {0:lot}: {1}. Send them?',
  ],
  newBatch: ['新建一批', 'New batch'],
  notSentYet: ['尚未发送。', 'Nothing has been sent yet.'],
} as const satisfies Record<string, Translation>

export type BatchWord = keyof typeof TEXTS

addTexts(TEXTS)
