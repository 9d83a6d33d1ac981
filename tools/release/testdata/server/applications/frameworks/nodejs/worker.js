// The test appends the loop from docs/nodejs.md.
import { setTimeout } from 'node:timers/promises'
import { query } from './db.js'

async function runNextJob () {
  const [job] = await query('SELECT name FROM jobs LIMIT 1')
  if (!job) return setTimeout(200)
  await query('INSERT INTO results VALUES (?)', job.name)
  await query('DELETE FROM jobs WHERE name = ?', job.name)
}

