// Package sqldiff expresses the commits in a quarantined database as SQL that reapplies them to the
// cluster's database, so that an operator can review and recover them. It is a three-way comparison:
//
//	branch point ──┬──▶ quarantined copy    lost inserts, updates and deletes
//	               └──▶ current database    row unchanged since: emit a statement
//	                                        row changed too: emit both versions as a comment
//
// The SQL therefore never undoes a later commit of the cluster. If the branch point is unknown, a change
// cannot be attributed to either side, so only rows missing from the current database are inserted and all
// other differences become comments. A caller may also treat the current database as the branch point; the
// statements then bring its rows in line with the quarantined copy. In the code, a row's three versions are
// called was, kept and now.
//
// The SQL is one transaction for the sqlite3 shell or any other client, and has been tested on a copy of
// the database. A statement that violates a constraint there becomes a comment, as does a row that
// references a lost row whose key now belongs to another row. Deletes come first, to free unique values.
// Triggers are dropped for the duration, because their effects are already among the rows; the exception is
// triggers that maintain a virtual table such as a full-text index. Updates and deletes match on the old
// values, so they do nothing if the row has changed in the meantime.
//
// Rows are matched by the declared primary key, or by rowid if there is no key or it does not identify
// rows. Values are compared by storage class and content. The comparison skips generated columns, virtual
// tables and their shadow tables, and sqlite_sequence, which SQLite maintains itself.
//
// The inputs are opened read-only, and the current database is first copied in one read transaction. Memory
// use is proportional to the output, which is limited per table. Omitted rows are counted.
package sqldiff
