// The module sqlite3 stands in for better-sqlite3, which Debian lacks. Only "require" finds Debian's modules.
import { createRequire } from 'node:module'
import { promisify } from 'node:util'

const { Database } = createRequire(import.meta.url)('sqlite3')
const db = new Database('app.db')
db.configure('busyTimeout', 5000)

export const query = promisify(db.all.bind(db))
export const exec = promisify(db.exec.bind(db))
await query('PRAGMA journal_mode = WAL')
