const lines = require('readline').createInterface({ input: process.stdin })
// SNIPPET extension.md js 0
// EXAMPLE express_sessions.js
let session = { Store: require('events') }
try { session = require('express-session') } catch (e) {} // if express-session is not installed, the session store works with the stub above
const store = new (lsnodeStore(session))(db)
const call = (name, ...args) => new Promise((resolve, reject) => store[name](...args, (err, got) => err ? reject(err) : resolve(got)))

async function answer ([word, key, value]) {
  if (word === 'put') return await call('set', key, { value, cookie: { originalMaxAge: 60000 } }) || 'ok'
  if (word === 'get') return (await call('get', key)).value
  if (word === 'drop') return await call('destroy', key) || (await call('get', key) ? 'still there' : 'ok')
  await call('set', key, { value: key })
  await call('touch', key, { value: key })
  return (await call('get', key)).value
}

console.log('ready')
;(async () => {
  for await (const line of lines) console.log(await answer(line.split(' ')).catch(String))
})()
