import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { query } from './db.js'

const names = async sql => (await query(sql)).map(row => row.name).join(' ')

async function respond (request, response) {
  const [, section, name, key] = request.url.split('/')
  if (section === '') return `${process.cwd()} ${await names("SELECT name FROM pragma_table_info('notes')")}`
  if (section === 'finished') return names('SELECT name FROM results')
  if (section === 'login') {
    response.setHeader('Set-Cookie', 'user=alice')
  } else if (name === 'cached') {
    if (!(await query('SELECT 1 FROM cache WHERE key = ?', key)).length) await query('INSERT INTO cache VALUES (?)', key)
    return key
  } else if (!request.headers.cookie?.includes('user=alice')) {
    response.statusCode = 403
  } else if (request.method === 'POST') {
    await query('INSERT INTO notes (name, text) VALUES (?, ?)', name, await text(request))
    await query('INSERT INTO jobs VALUES (?)', name)
  } else {
    return (await query('SELECT text FROM notes WHERE name = ?', name))[0]?.text
  }
}

createServer((request, response) => {
  respond(request, response).then(body => response.end(body), error => response.writeHead(500).end(error.message))
}).listen(process.env.PORT ?? 3000, process.env.HOST ?? '127.0.0.1')
