# A Rails cache that reads the local replica and writes through the primary.
# It needs lsnode.so in the connection, and this table (see ../sql.md):
#
#     CREATE TABLE cache(key TEXT PRIMARY KEY, value TEXT, until REAL)
#
# Configure it with:
#
#     config.cache_store = PrimaryCache.new
#     config.session_store :cache_store

class PrimaryCache < ActiveSupport::Cache::Store
  private

  def read_entry(key, **)
    text = rows("SELECT value FROM cache WHERE key = ?", key)
    text && Marshal.load(text.unpack1("m"))
  end

  def write_entry(key, entry, **)
    on_primary("INSERT INTO cache VALUES(?, ?, ?) ON CONFLICT DO UPDATE SET value = excluded.value, until = excluded.until",
          key, [Marshal.dump(entry)].pack("m0"), entry.expires_at)
    true
  end

  def delete_entry(key, **) = on_primary("DELETE FROM cache WHERE key = ?", key) > 0

  def on_primary(sql, *values) = rows("SELECT lsnode_exec(?#{", ?" * values.size})", sql, *values)

  def rows(sql, *values)
    db = ActiveRecord::Base
    db.connection.uncached { db.connection.select_value(db.sanitize_sql([sql, *values])) }
  end
end
