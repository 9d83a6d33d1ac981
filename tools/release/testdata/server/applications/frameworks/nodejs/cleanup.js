import { writeFileSync } from 'node:fs'
import { query } from './db.js'

writeFileSync('/tmp/task-started', '')
await query("INSERT INTO results VALUES ('task')")
