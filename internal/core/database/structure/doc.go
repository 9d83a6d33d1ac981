// Package structure holds what one node knows about the b-trees of a database, and decides when to check them again.
//
// Page checksums prove that a file has what SQLite wrote. They pass a database that was malformed before lsnode saw it, or
// that the application's process has damaged. Such damage is in every replica and every later backup, so a repair, a
// failover or a snapshot cannot help. A finding therefore only changes the status.
//
//	no finding ── a check finds damage ──▶ finding ── Accept ──▶ accepted finding
//	    ▲                                   │   ▲                  │    │
//	    └───────── a check passes ──────────┘   └── other damage ──┘    │
//	    └───────── a check passes ──────────────────────────────────────┘
//
// A check that does not complete changes neither the finding nor the last passing transaction. The passing checks also show
// which earlier states are intact; see [Span].
package structure
