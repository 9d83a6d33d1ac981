// Package archiving has one node restore a database from the archive for another, into nothing: the
// primary wants to know whether that works, and a follower has the time.
//
//	primary: Ask ── Request, again and again ──▶ follower: Runner, one restore at a time
//	             ◀─ not done yet, or the Answer ─
//
// A restore may take hours, so no request waits for its end. It ends when nobody asks any more. Another
// primary that asks for the same database soon enough takes part in the one that is under way.
package archiving
