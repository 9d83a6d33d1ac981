// Package sqlscript writes SQL that an operator reviews and then applies to a live database, such as the output of
// "lsnode undo" and "lsnode quarantine show".
//
// The operator reads the script on a terminal, so literals and comments contain no control characters. The database
// can change during the review, so a [Transaction] commits only if all of its checks pass.
//
// Both commands read foreign keys with [ReadForeignKeys], and treat triggers as [Triggers.Plan] says.
//
// The package does not open databases, or decide which rows to change.
package sqlscript
