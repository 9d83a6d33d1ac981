// Package sqldiff generates SQL with which an operator can review and recover commits that a failover
// discarded. Those commits are in a saved copy of the database, called the quarantined copy.
//
// The package compares three states: the quarantined copy, the cluster's current database, and the branch
// point. The branch point is the last state that the other two shared.
//
//	branch point ──┬──▶ quarantined copy    inserts, updates and deletes to recover
//	               └──▶ current database    row unchanged since: emit a statement
//	                                        row changed too: emit both versions as a comment
//
// The statements therefore do not target rows that the cluster changed later. In the code, a row's three
// versions are called was (branch point), kept (quarantined copy) and now (current database).
//
// The caller supplies the branch point through the [Options.Branch] callback. If the callback cannot
// reconstruct it, there is no telling which side changed a row. The SQL then inserts the rows that the current
// database lacks, and other differing rows become comments.
//
// The SQL is one transaction for the sqlite3 shell or any other client. The package first tries the SQL on a
// copy of the current database, and turns a statement that violates a constraint into a comment.
//
// Two rules keep rows with their parents. A written reference must mean the same row as in the quarantined copy
// (parents.go), and a parent keeps its key while a later row refers to it (children.go). Each rule either skips a
// statement, or makes it depend on another. Skipping follows those dependencies, and visits each once (links.go).
//
// Deletes run before updates and inserts, to free unique values. Updates and deletes match on the old values
// that they replace, and the whole transaction fails if those values have changed in the meantime. It also fails
// if the definition or the triggers of a written table have changed. Each row has one plain statement, which a
// reviewer can remove.
//
// Within those phases, parents are written before their children, and deleted after them. The transaction fails if it
// leaves more rows without their parent than the dry run did.
//
// Triggers are dropped while the SQL runs, because their effects are already among the rows. Triggers that
// maintain a virtual table, such as a full-text index, stay active; see [sqlscript.Triggers.Plan].
//
// Rows are matched by the declared primary key, or by rowid if there is no key or it does not identify rows.
// Values are compared by storage class and content. The comparison skips generated columns, virtual tables and
// their shadow tables, and SQLite's internal tables, such as sqlite_sequence.
//
// The inputs are opened read-only, and the current database is first copied in one read transaction. The script
// is complete unless [Options.Limit] is set. Its statements and comments wait in a temporary database (plan.go), and are
// streamed from there, so their number does not affect memory.
//
// # Creation times
//
// Two versions with the same key and the same creation time count as one row. A copy of a row can keep that time, so
// lsnode ignores it if both sides added the row, or if the earlier state is unknown and the row's references differ.
// The time must be text with a fraction of a second, as Django and Rails write it. Its column must be named created,
// created_at, created_on, inserted_at, date_created or date_joined; camel case works too.
//
// If both versions have the same constant there, lsnode ignores the column. A time counts as a constant if it is the
// column's default, or if the table's last two rows share it in any compared state. So the time of a bulk insert or a
// backfill counts as one until another row follows. lsnode recognizes no other constants.
//
// # Reused IDs
//
// Without AUTOINCREMENT, SQLite reuses the IDs of a table's newest rows after their deletion. That looks like an
// update, so lsnode has to guess if no higher ID is unchanged. The first line that applies decides:
//
//   - If both versions have a creation time, and not the same constant, they count as different rows if the times
//     differ.
//   - If they have a unique key, they count as different rows if they agree in no unique key.
//   - If they have neither, they count as different rows if they refer to different parents, or most of their values
//     differ, and not just one number.
//
// If the cluster has changed a parent less than that, its children return. Without a creation time, a comment asks you
// to check the parent.
package sqldiff
