import { existsSync, readFileSync } from 'node:fs'
import { exec, query } from './db.js'

const [{ user_version: applied }] = await query('PRAGMA user_version')
for (let n = applied + 1; existsSync(`migrations/${n}.sql`); n++) {
  await exec(`BEGIN IMMEDIATE; ${readFileSync(`migrations/${n}.sql`)}; PRAGMA user_version = ${n}; COMMIT`)
}
