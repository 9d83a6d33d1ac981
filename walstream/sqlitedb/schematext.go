package sqlitedb

// SchemaText returns a text that changes with the application's schema, or with user_version, by which many applications
// track their migrations. Unlike the schema cookie, it is the same after VACUUM, ANALYZE or a failover.
func (c *Conn) SchemaText() (string, error) {
	return c.queryText(`SELECT (SELECT user_version FROM pragma_user_version) || coalesce(group_concat(sql, char(0) ORDER BY type, name), '')
		FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*'`)
}
