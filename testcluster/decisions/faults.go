package main

import (
	"regexp"
	"slices"
)

// fault is what is done to a database's file.
type fault struct {
	name   string
	script string // for sh, after prelude: $DB is the file, the directory has what trial.prepare made
	only   string // regular expression for the WHERE/WHEN in which it makes sense
	wipes  bool   // it takes confirmed rows out of the file, which on a single voter counts
}

// prelude has what scripts share. bare leaves the file without anything in a WAL: by a checkpoint
// where it is in use and SQLite allows one, else by removing the WAL. rot changes a row past SQLite.
// small makes the next commit one of a single page, which looks like that once its WAL is gone.
const prelude = `set -e
nowal() { rm -f "$DB-wal" "$DB-shm"; }
bare() { if [ $WHEN = running ]; then sqlite3 -cmd '.timeout 2000' "$DB" 'PRAGMA wal_checkpoint(TRUNCATE)' || :
	else nowal; fi; }
rot() { printf wrong | dd of="$DB" bs=1 conv=notrunc seek=$(grep -abo 'still-1' "$DB" | cut -d: -f1); }
mark() { printf L | dd of=fork.db bs=1 conv=notrunc seek=18; }
small() { UNCONFIRMED="INSERT INTO cold SELECT 'unconfirmed-'||value FROM generate_series(1, 20)$1"; }
commit() { sqlite3 -bail -cmd '.timeout 5000' -cmd ".dbconfig no_ckpt_on_close $1" "$DB" "$UNCONFIRMED"; }
`

const notAllStopped = "/(running|stopped|killed|all-killed)"

var faults = []fault{
	{"commits-wal-left", "commit on", "(primary|sole)/.*killed", false},
	{"commits-wal-gone", `commit off; test ! -e "$DB-wal"`, "(primary|sole)/.*killed", false},
	{"small-commits-wal-gone", "small; commit off", "sole/(stopped|killed)|all-killed", false},
	{"small-commits-wal-cut", "small '; PRAGMA wal_checkpoint(TRUNCATE)'; commit on", "sole/|all-killed", false},
	{"released-commits", `"$LSNODE" release "$DB"; commit off`, "(follower|primary)/.*stopped", false},
	{"page", "rot", "", false},
	{"page-commits", "rot; commit on", "primary/all-killed", false},
	{"wal-removed", `rm -f "$DB-wal"`, "/(running|killed|all-killed)", true},
	{"fork-cp", `bare; cp fork.db "$DB"`, "", true},
	{"fork-cp-wal-left", `cp fork.db "$DB"`, "/(running|killed|all-killed)", true},
	{"closed-fork-mv", `mark; nowal; mv fork.db "$DB"`, "follower/", true},
	{"closed-fork-cp", `mark; bare; cp fork.db "$DB"`, "follower/", true},
	{"no-database", `nowal; yes | head -c 65536 >junk; mv junk "$DB"`, "/(running|stopped)", true},
	{"removed", `rm "$DB"; nowal`, notAllStopped, true},
	{"older-mv", `nowal; mv older.db "$DB"`, notAllStopped, true},
	{"earlier-cp", `bare; cp earlier.db "$DB"`, "", true},
	{"other-mv", `nowal; mv other.db "$DB"`, notAllStopped, true},
	{"other-cp", `bare; cp other.db "$DB"`, notAllStopped, true},
	{"nothing", ":", "", false},
}

// control loses a confirmed row behind the oracle's back, which has to be noticed.
var control = fault{name: "control", script: `sqlite3 -cmd '.timeout 5000' "$DB" "DELETE FROM note WHERE id='late-7'"`}

// cell is one situation.
type cell struct {
	fault
	where string // follower, primary (of three), sole (voter)
	when  string // running, stopped, killed (with the guard); all-stopped, all-killed: so that nobody takes over
}

// String returns FAULT/WHERE/WHEN.
func (c cell) String() string { return c.name + "/" + c.where + "/" + c.when }

// matrix returns the cells that make sense.
func matrix() (cells []cell) {
	for _, f := range faults {
		for _, where := range []string{"follower", "primary", "sole"} {
			for i, when := range []string{"running", "stopped", "killed", "all-stopped", "all-killed"} {
				if i < 3 || where == "primary" {
					cells = append(cells, cell{f, where, when})
				}
			}
		}
	}
	return slices.DeleteFunc(cells, func(c cell) bool {
		return !regexp.MustCompile(c.only).MatchString(c.where + "/" + c.when)
	})
}
