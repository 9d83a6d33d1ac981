// An express-session store that reads the local replica and writes through the primary.
// It needs lsnode.so in the connection, and this table (see ../sql.md):
//
//     CREATE TABLE cache(key TEXT PRIMARY KEY, value TEXT, until REAL)
//
// With db from the package sqlite3:
//
//     const lsnodeStore = require('./express_sessions')
//     app.use(session({ store: new (lsnodeStore(session))(db), … }))

const lsnodeStore = ({ Store }) => class extends Store {
  constructor (db) {
    super()
    this.db = db
  }

  write (done, sql, ...values) {
    this.db.get(`SELECT lsnode_exec(?${', ?'.repeat(values.length)})`, [sql, ...values], err => done && done(err))
  }

  get (id, done) {
    this.db.get('SELECT value FROM cache WHERE key = ? AND until > ?', [id, Date.now() / 1000],
      (err, row) => done(err, row ? JSON.parse(row.value) : null))
  }

  set (id, session, done) {
    const until = Date.now() / 1000 + ((session.cookie && session.cookie.originalMaxAge) || 86400000) / 1000
    this.write(done, 'INSERT INTO cache VALUES(?, ?, ?) ON CONFLICT DO UPDATE SET value = excluded.value, until = excluded.until',
      id, JSON.stringify(session), until)
  }

  touch (id, session, done) { this.set(id, session, done) }
  destroy (id, done) { this.write(done, 'DELETE FROM cache WHERE key = ?', id) }
}

module.exports = lsnodeStore
