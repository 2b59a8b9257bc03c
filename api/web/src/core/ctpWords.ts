/** Texts of the page for CTP programs. They load with the console. */
import { addTexts, type Translation } from './words'

const TEXTS = {
  ctpAbout: [
    'vn.py、WonderTrader 等 CTP 程序不改代码就能在这里交易：替换两个库文件，再填入本页的连接设置。',
    'CTP programs such as vn.py and WonderTrader trade here without a change to their code. Replace two library files, and enter the settings on this page.',
  ],
  ctpGet: ['1. 下载库文件', '1. Download the libraries'],
  ctpFind: [
    '在程序的文件夹里搜索 {0}（文件名可能带有后缀），在下面选中它即可识别版本。文件不会上传。',
    'Search the program’s folder for {0}; its name may have a suffix. Choose it below to find its version. The file is not uploaded.',
  ],
  ctpFile: ['选择文件…', 'Choose the file…'],
  ctpFound: ['{0} 是 CTP {1}。', '{0} is CTP {1}.'],
  ctpOurs: ['{0} 已经替换过，版本为 {1}。', '{0} has already been replaced. Its version is {1}.'],
  ctpNoVersion: [
    '{0} 里没有 CTP 期货版本号。不支持 CTP Mini 和股票期权接口；如果用过其他模拟环境的库，请先换回原文件。',
    '{0} states no version of CTP’s futures API. CTP Mini and the stock option API are not supported. If it is another simulator’s library, put the original back first.',
  ],
  ctp32: [
    '{0} 是 32 位的，请使用程序的 64 位版本。',
    '{0} is a 32-bit library. Use the 64-bit edition of the program.',
  ],
  ctpUnknown: [
    '{0} 是 CTP {1}，本交易所还不支持。请勿用相近的版本代替；管理员可用 qaexchange ctp learn 添加。',
    '{0} is CTP {1}, which this exchange does not know. Do not use a neighbouring version. The administrator can add it with qaexchange ctp learn.',
  ],
  ctpSystem: ['操作系统（64 位）', 'System (64-bit)'],
  ctpVersion: ['CTP 版本（必须完全一致）', 'CTP version (must match exactly)'],
  ctpDownload: ['下载', 'Download'],
  ctpBuilding: ['服务器正在编译，第一次可能需要几分钟…', 'The server is compiling. The first time can take minutes…'],
  ctpNoCompiler: [
    '服务器无法编译这个系统的库文件。请管理员在每个节点上运行：',
    'The server cannot build the libraries for this system. Ask the administrator to run this on each node:',
  ],
  ctpReplace: ['2. 替换文件', '2. Put them in place'],
  ctpClose: ['关闭程序。', 'Close the program.'],
  ctpRename: [
    '在原来的 {0} 和 {1} 的文件名末尾加上 .original。不要删除或覆盖它们。',
    'Add .original to the end of the names of the program’s {0} and {1}. Do not delete or overwrite them.',
  ],
  ctpCopy: [
    '把压缩包里的两个文件解压到同一个文件夹。如果原文件名带有后缀，请改成与原来完全相同的名字。',
    'Unzip the two new files into the same folder. If the old names had a suffix, give the new files exactly those names.',
  ],
  ctpBack: [
    '恢复：关闭程序，删除这两个新文件，去掉 .original。程序随后会连接其设置中的期货公司；升级程序后也是如此。',
    'To go back, close the program, delete the two new files, and remove .original. The program then connects to the broker in its settings, as it also does after an upgrade.',
  ],
  ctpCommands: [
    '如果装有 qaexchange，也可以用命令完成：',
    'If you have qaexchange installed, these commands do the same:',
  ],
  ctpSettings: ['3. 连接设置', '3. Enter the settings'],
  ctpFront: ['交易和行情服务器', 'Trading and market data front'],
  ctpNoFront: [
    '还没有公布前置地址。请管理员运行 qaexchange ctp serve，并在 cluster.toml 的 [api] ctp_fronts 中填入其地址。',
    'No front has been announced. Ask the administrator to run qaexchange ctp serve, and to put its address in [api] ctp_fronts in cluster.toml.',
  ],
  ctpBroker: ['经纪商代码 (BrokerID)', 'BrokerID'],
  ctpUser: ['用户名 (UserID)', 'UserID'],
  ctpPassword: ['密码 (Password)', 'Password'],
  ctpOwnPassword: ['您在本交易所的密码', 'Your password for this exchange'],
  ctpApp: ['产品名称 (AppID)、授权编码 (AuthCode)', 'AppID and AuthCode'],
  ctpAny: ['任意填写', 'Any text'],
  ctpAccounts: [
    '经纪商代码填账户名称的开头（不超过 10 字节）或账户的八位编号，即使用该账户；填其他内容则使用您的比赛账户，没有比赛时使用最早开立的账户。',
    'If BrokerID is the beginning of an account’s name (at most 10 bytes) or its eight-digit number, the program trades in that account. Otherwise it uses the account of your contest, or else your oldest.',
  ],
  ctpKey: [
    '密码以明文传到前置。如果启用了两步验证、用户名超过 15 字节或密码超过 40 字节，请在设置页创建 API 密钥：最后 40 个字符填入密码，其余填入 AppID。',
    'The password reaches the front unencrypted. With two-factor authentication, a user name over 15 bytes or a password over 40, create an API key under Settings. Put its last 40 characters in Password, and the rest in AppID.',
  ],
} as const satisfies Record<string, Translation>

export type CtpWord = keyof typeof TEXTS

addTexts(TEXTS)
