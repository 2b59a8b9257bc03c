/** The exchanges, sectors and English names of the listed products, whose contracts the exchange names in Chinese. */
import type { Instrument } from './api'
import { inLanguage, language, t, type Translation, type Word } from './words'

const ENGLISH: Record<string, string> = {
  沪深300股指: 'CSI 300',
  上证50股指: 'SSE 50',
  中证500股指: 'CSI 500',
  中证1000股指: 'CSI 1000',
  '2年期国债': '2-year bond',
  '5年期国债': '5-year bond',
  '10年期国债': '10-year bond',
  '30年期国债': '30-year bond',
  沪铜: 'Copper',
  沪铝: 'Aluminium',
  沪锌: 'Zinc',
  沪铅: 'Lead',
  沪镍: 'Nickel',
  沪锡: 'Tin',
  氧化铝: 'Alumina',
  铸造铝合金: 'Cast aluminium alloy',
  沪金: 'Gold',
  沪银: 'Silver',
  螺纹钢: 'Rebar',
  热轧卷板: 'Hot-rolled coil',
  线材: 'Wire rod',
  不锈钢: 'Stainless steel',
  燃料油: 'Fuel oil',
  沥青: 'Bitumen',
  橡胶: 'Natural rubber',
  丁二烯橡胶: 'Butadiene rubber',
  纸浆: 'Wood pulp',
  胶版印刷纸: 'Offset paper',
  原油: 'Crude oil',
  '20号胶': 'TSR 20 rubber',
  低硫燃料油: 'Low-sulphur fuel oil',
  国际铜: 'Bonded copper',
  集运欧线: 'Container freight (Europe)',
  豆一: 'Soybean No. 1',
  豆二: 'Soybean No. 2',
  豆粕: 'Soybean meal',
  豆油: 'Soybean oil',
  棕榈油: 'Palm olein',
  玉米: 'Corn',
  玉米淀粉: 'Corn starch',
  粳米: 'Polished japonica rice',
  鸡蛋: 'Eggs',
  生猪: 'Live hogs',
  原木: 'Logs',
  纤维板: 'Fibreboard',
  胶合板: 'Blockboard',
  铁矿石: 'Iron ore',
  焦炭: 'Coke',
  焦煤: 'Coking coal',
  塑料: 'LLDPE',
  聚丙烯: 'Polypropylene',
  乙二醇: 'Ethylene glycol',
  苯乙烯: 'Styrene',
  液化石油气: 'LPG',
  纯苯: 'Benzene',
  白糖: 'White sugar',
  棉花: 'Cotton',
  棉纱: 'Cotton yarn',
  菜油: 'Rapeseed oil',
  菜粕: 'Rapeseed meal',
  油菜籽: 'Rapeseed',
  花生: 'Peanuts',
  苹果: 'Apples',
  红枣: 'Jujubes',
  强麦: 'Strong wheat',
  普麦: 'Common wheat',
  早籼稻: 'Early indica rice',
  晚籼稻: 'Late indica rice',
  粳稻: 'Japonica rice',
  对二甲苯: 'Paraxylene',
  短纤: 'Polyester staple fibre',
  瓶片: 'PET resin',
  丙烯: 'Propylene',
  甲醇: 'Methanol',
  玻璃: 'Glass',
  纯碱: 'Soda ash',
  烧碱: 'Caustic soda',
  尿素: 'Urea',
  硅铁: 'Ferrosilicon',
  锰硅: 'Silicomanganese',
  动力煤: 'Thermal coal',
  工业硅: 'Silicon metal',
  碳酸锂: 'Lithium carbonate',
  多晶硅: 'Polysilicon',
  铂: 'Platinum',
  钯: 'Palladium',
  火币数字资产: 'Huobi digital asset',
  欧易数字资产: 'OKX digital asset',
  币安数字资产: 'Binance digital asset',
}

/** Other names by which people search for a product, such as the exchange's official one. */
const ALSO_KNOWN_AS: Record<string, string[]> = {
  沪金: ['黄金'],
  沪银: ['白银'],
  沪铜: ['阴极铜'],
  沪铝: ['Aluminum'],
  热轧卷板: ['热卷'],
  沥青: ['石油沥青'],
  橡胶: ['天然橡胶', '沪胶'],
  丁二烯橡胶: ['合成橡胶'],
  豆一: ['黄大豆1号'],
  豆二: ['黄大豆2号'],
  塑料: ['聚乙烯'],
  PVC: ['聚氯乙烯'],
  PTA: ['精对苯二甲酸'],
  棉花: ['郑棉'],
  菜油: ['菜籽油'],
  菜粕: ['菜籽粕'],
}

function otherNames({ name }: Instrument): string[] {
  const [, product = '', month] = /^(.*\D)(\d*)$/.exec(name) ?? []
  return Object.hasOwn(ALSO_KNOWN_AS, product) ? ALSO_KNOWN_AS[product]!.map((other) => other + month) : []
}

/** Return an instrument's name in the page's language, such as "Copper 2701". A name that an administrator chose stays as it is. */
export function instrumentName({ name }: { name: string }): string {
  const [, product = '', month] = /^(.*\D)(\d*)$/.exec(name) ?? []
  return language.value === 'en' && Object.hasOwn(ENGLISH, product) ? `${ENGLISH[product]} ${month}`.trim() : name
}

const SECTORS: Record<string, Translation> = {
  index: ['股指', 'Stock indexes'],
  bonds: ['国债', 'Treasury bonds'],
  precious_metals: ['贵金属', 'Precious metals'],
  base_metals: ['有色金属', 'Base metals'],
  ferrous: ['黑色', 'Ferrous'],
  energy: ['能源', 'Energy'],
  chemicals: ['化工', 'Chemicals'],
  new_energy: ['新能源', 'New energy'],
  agriculture: ['农产品', 'Agriculture'],
  forest_products: ['林纸', 'Wood and paper'],
  shipping: ['航运', 'Shipping'],
}

const EXCHANGES: Record<string, string> = {
  SHFE: '上期所',
  DCE: '大商所',
  CZCE: '郑商所',
  CFFEX: '中金所',
  INE: '能源中心',
  GFEX: '广期所',
}

/** Return what traders call an exchange in the page's language. In English, that is its code. */
export const exchangeName = (exchange_id: string): string =>
  inLanguage([EXCHANGES[exchange_id] ?? exchange_id, exchange_id])

/** Return the exchanges of these instruments: China's in the order of `EXCHANGES`, then the others. */
export function exchangesOf(all: Instrument[]): string[] {
  const listed = new Set(all.map((instrument) => instrument.exchange_id))
  const known = Object.keys(EXCHANGES).filter((exchange_id) => listed.has(exchange_id))
  return [...new Set([...known, ...listed])]
}

/** Name an instrument's exchange and sector, such as "SHFE · Ferrous". */
export function groupName({ exchange_id, sector }: Instrument): string {
  const name = sector && SECTORS[sector]
  const exchange = exchangeName(exchange_id)
  return name ? `${exchange} · ${inLanguage(name)}` : exchange
}

/** Sort instruments by exchange, in the order given, then by sector and code. */
export function grouped(all: Instrument[], exchanges: string[]): Instrument[] {
  const sectors = Object.keys(SECTORS)
  return all.toSorted(
    (a, b) =>
      exchanges.indexOf(a.exchange_id) - exchanges.indexOf(b.exchange_id) ||
      sectors.indexOf(a.sector ?? '') - sectors.indexOf(b.sector ?? '') ||
      a.instrument_id.localeCompare(b.instrument_id),
  )
}

export const hasEnded = ({ status }: Instrument): boolean => status === 'expired' || status === 'delisted'

/** Name an instrument's trading phase. The phase of a suspended or ended instrument is just `closed`, so its status says more. */
export const phaseName = (one: Instrument): string =>
  t((one.status === 'suspended' || hasEnded(one) ? one.status : one.phase) as Word)

const code = ({ instrument_id }: Instrument) => instrument_id.split('.').at(-1)!

/** Return the codes and names by which people know a contract. 铜 means 沪铜. */
export function knownNames(contract: Instrument): string[] {
  const { instrument_id, name } = contract
  return [
    instrument_id,
    code(contract),
    name,
    name.replace(/^沪/, ''),
    instrumentName(contract),
    ...otherNames(contract),
  ]
}

/**
 * Return the instruments whose code or name has this lower-case text. The contract or product that it names exactly
 * comes first, then codes that start with it. Main contracts lead each of these groups, and ended contracts come last.
 */
export function matching(all: Instrument[], needle: string, main: ReadonlySet<string> = new Set()): Instrument[] {
  const rank = (one: Instrument) => {
    if (hasEnded(one)) return 4
    const id = one.instrument_id.toLowerCase()
    if (id === needle || id.endsWith(`.${needle}`)) return 0
    if (knownNames(one).some((name) => name.toLowerCase().replace(/ ?\d{3,4}$/, '') === needle)) return 1
    return id.includes(`.${needle}`) ? 2 : 3
  }
  return all
    .filter((one) =>
      [one.instrument_id, one.name, instrumentName(one), ...otherNames(one)].join(' ').toLowerCase().includes(needle),
    )
    .map((one) => ({ one, place: 2 * rank(one) - Number(main.has(one.instrument_id)) }))
    .sort((a, b) => a.place - b.place || code(a.one).localeCompare(code(b.one)))
    .map(({ one }) => one)
}
