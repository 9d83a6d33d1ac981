// Package sqldiff tells what the commits in quarantine did, as SQL that does it
// again in the cluster's database: what a person needs to decide about them.
//
//	branch point ──┬──▶ kept copy       what was lost: rows added, changed, deleted
//	               └──▶ database now    has a row as it was: a statement
//	                                    has it otherwise:    a comment with both
//
// So the SQL never undoes a commit that the cluster made later. Without the
// branch point nobody can tell who changed a row: then rows that are not there
// now are added, and all else is a comment. A caller may also say that the
// database now is the branch point: the statements then make it what the copy is.
//
// The SQL is one transaction for the sqlite3 shell or any other program, and has
// been tried on a copy of the database: what breaks a constraint there is a
// comment too, and so is a row that refers to a lost one whose key another row
// has now. Deletions come first, so that unique values are free again.
// Triggers rest meanwhile, since what they did is among the rows, except those
// that keep a virtual table, such as a full-text index. Each statement names the
// old values, so that it does nothing if the row has changed since.
//
// Rows of a table are matched by its declared primary key, or by rowid where
// there is none or where it can't tell rows apart. Values are compared by
// storage class and content. Generated columns are left out, since they follow
// from the others, and so are virtual tables with the tables that hold their
// content, and sqlite_sequence, which SQLite keeps itself.
//
// The copies are opened read-only. Of the database now a copy is made first,
// in one read transaction. Memory is bounded by what is written, and that by a
// limit; what is left out is counted.
package sqldiff
