// Package dbfile is one database as its node has it by itself: the file, the table of its page
// checksums, and what the node's log says of both. Package database calls it in either role.
// It asks no other node and no archive for anything, and doesn't know which node is primary.
//
//	Open ──▶ Settle ──▶ fenced, at the log's end ──▶ ApplyLogged, …        a copy follows the log
//	                        │
//	                        └──▶ Unfence ──▶ Resume ──▶ ShutHeld           applications write, and are captured
//
// Settle looks at the file (observe.go), has package decision say what it is and what comes next, does that one
// step (steps.go), and looks again. To change how a file is repaired, begin there:
//
//	what is seen          observe.go
//	what it means         decision.Relate, decision.Decide
//	what is done          steps.go; from the log: logged.go; in quarantine: quarantine.go
//	what is remembered    record.go, and [apply.Record]
//
// Whatever a file has that the cluster has not is kept in quarantine before the file is
// changed. A file that nobody knows is taken by a primary, as a beginning, if no other node has one (Adopt).
package dbfile
