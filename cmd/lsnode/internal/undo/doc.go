// Package undo generates SQL that reverses a range of archived transactions, called the mistake, and keeps all later
// writes. It only reads the archive.
//
//	record ─▶ select ─▶ merge ─▶ rehearse ─▶ account ─▶ advise ─▶ look back
//
// Record replays the archive from the restore point before the mistake to its end. Each row that the mistake changed
// becomes an entry in a scratch database, so the number of rows does not affect memory. The replay of later
// transactions reveals what a comparison of states cannot: renamed tables and columns, and keys that were reused.
//
// Select picks the entries that the user asked for, and those that follow them through foreign keys.
//
// Merge compares each picked entry with the newest state, column by column. A later change is a conflict.
//
// Rehearse writes the script while it runs the same statements on the newest state. A row that SQLite rejects, or that
// breaks a foreign key, becomes a conflict. So do the rows that depend on it, and the rehearsal starts again.
//
// Account counts the entries, and advise adds the choices. Both store facts in the [Result], and report.go formats them.
// The archive does not show what was intended, so every choice states the condition under which it is right.
//
// Look back replays the minute before a single transaction, to find the children of restored rows that were deleted
// first. It only warns, and does not change the script.
//
// The rules run in SQLite. Each is a [condition], built from the terms in entries.go and links.go.
//
// Invariants:
//   - Every entry is counted as reversed, already reversed, left, or a conflict. Every conflict is listed.
//   - The script commits entirely or not at all, even in a client that continues after errors; see package sqlscript.
//
// # Tables that were emptied and seeded
//
// A seeded row looks like an update of the old row with its ID. undo suspects an updated row if its key is the rowid,
// its table lost rows, no higher ID survived unchanged, and any AUTOINCREMENT counter fell.
//
// Without children, such a row is a conflict only if its table is selected, no column of its update is, and no
// deleted ID lies between it and the highest unchanged ID. A new row would have taken that deleted ID first. For the
// same reason, an updated row above a deleted ID shows that the table was not emptied. These rules also apply to a
// table without a primary key.
//
// If every deleted ID was reused, the table shows no deletion at all. undo then only prints a note, if an updated row
// gets children back and no higher ID survived unchanged.
//
// # IDs that came back
//
// An ID that came back and was deleted again is a conflict even if the row had other values, because the application
// may have edited a restored row. There are two exceptions, in which the old row returns:
//
//   - The restore point that deleted the row also inserted an equal row with another ID. undo takes that for a move. If
//     the row was also edited in that restore point, the conflict remains, and you have to insert the listed values
//     yourself. A reference may change only to follow a parent that moved in the same restore point. Within one table,
//     undo follows eight generations, and no cycles. The exception extends only to the moved row's own descendants.
//   - The row had other values, and its key is a rowid without AUTOINCREMENT. SQLite gives such IDs to new rows. This
//     exception does not extend to the row's children: a child that came back and was deleted again is still a
//     conflict.
//
// # Tables without a primary key
//
// If a deleted row's rowid is taken, the row gets a new one, provided that a unique index on plain columns would reject
// its duplicate. An equal row then counts as already restored. Without such an index, the row is a conflict.
package undo
