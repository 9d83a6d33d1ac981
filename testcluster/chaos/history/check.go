package history

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster/oracle"
)

const (
	// MaxReadGap is the longest that a reader of a replica may wait between two results. On a slow machine, the
	// checker extends the limit by the delay that it sees on a plain SQLite database.
	MaxReadGap = time.Second
	// maxCrowdedGap replaces MaxReadGap on a busy machine, where a reader can stall for a long time through no
	// fault of lsnode.
	maxCrowdedGap = 20 * time.Second
	// A slow machine can stall reads through no fault of lsnode, so the test also reads a plain SQLite database
	// as a baseline. When a replica stalls, the checker finds the longest baseline stall within baselineWindow
	// of that time. It raises the limit for the replica by that amount.
	baselineWindow = 5 * time.Second
	// A reader may see a replica go back to older data after an epoch change. The test learns of epoch changes
	// by polling, so the two times can differ. slack is the tolerance for matching them.
	slack = time.Second
	// maxDiscardDelay is the longest expected time from when a node saves commits in quarantine until it
	// removes them from its replica.
	maxDiscardDelay = 30 * time.Second
)

// Check returns a description of each violation in a test run, or nil if there is none. It checks these rules:
//
//   - A commit that a quorum confirmed is in every replica.
//   - Any other successful commit is in the replicas, in quarantine, or in a file that lsnode renamed. Commits
//     made while the test had removed or replaced the database file are exempt.
//   - Each quarantined file has the number of lost commits that lsnode reports. A number marked as inexact is a
//     lower bound.
//   - No replica contains the commits that the test added to a replacement database file.
//   - Every row in a replica was committed and has the right content. A commit that lsnode reported as lost to its
//     client is only in quarantine, if anywhere.
//   - No replica contains a local commit that began on one node while another node was accepting writes.
//   - All replicas of a database are identical, and match the restore from the archive if there is one.
//   - No two nodes accepted writes to a database at the same time.
//   - Readers never failed, and never waited much longer than readers of a plain SQLite database.
//   - Readers saw older data reappear only at an epoch change, after commits were quarantined, or once for each
//     rollback. Commits that a rollback removed are exempt from the first two rules.
//   - A request that the proxy confirmed is in every replica, and the client's next read saw it. No request was
//     executed twice, or at all after a 503. No request failed in a [Calm] period.
//   - The cluster recovered automatically.
//
// An [Exception] in the history exempts a node from some of these checks for a period.
func Check(h *History) []string {
	c := &checker{History: h}
	c.problems = slices.Clone(h.Problems)
	if len(h.Healed) == 0 {
		c.reportf("the cluster was never whole again")
	}
	for _, name := range h.Run.Databases {
		c.checkSingleWriter(name)
		c.checkCopies(name)
	}
	for _, r := range h.Reads {
		c.checkReads(r)
	}
	c.checkRequests()
	return c.problems
}

type checker struct {
	*History
	problems []string
}

func (c *checker) reportf(format string, args ...any) {
	c.problems = append(c.problems, fmt.Sprintf(format, args...))
}

// checkSingleWriter reports periods in which two nodes accepted writes to a database.
func (c *checker) checkSingleWriter(database string) {
	windows := c.windows(database)
	for i, a := range windows {
		for _, b := range windows[i+1:] {
			if a.Node != b.Node && a.From <= b.Until && b.From <= a.Until {
				c.reportf("%s: %s and %s both took writes for %v, from %d on", database, a.Node, b.Node,
					time.Duration(min(a.Until, b.Until)-max(a.From, b.From)), max(a.From, b.From))
			}
		}
	}
}

func (c *checker) windows(database string) (all []Window) {
	for _, w := range c.Windows {
		if w.Database == database {
			all = append(all, w)
		}
	}
	return all
}

// checkCopies compares the final replicas of a database with each other and with the recorded commits.
func (c *checker) checkCopies(database string) {
	var live, kept, restored []Copy
	for _, f := range c.Copies {
		switch {
		case f.Database != database:
		case f.Restored:
			restored = append(restored, f)
		case f.Entry == "":
			live = append(live, f)
		default:
			kept = append(kept, f)
		}
	}
	if want := len(c.Run.Nodes) + c.Run.Replicas[database]; len(live) != want {
		c.reportf("%s: %d copies were read, there are %d nodes", database, len(live), want)
	}
	if c.Run.Archived && len(restored) == 0 {
		c.reportf("%s: it was not restored from the archive", database)
	}
	live = append(live, restored...)
	for _, f := range live {
		if first := live[0]; f.Checksum != first.Checksum || f.Content != first.Content || f.Checksum == "" {
			c.reportf("%s: the copies of %s and %s%s differ: %s and %s", database, first.Node, f.Node, describeOrigin(f), first.Checksum,
				f.Checksum)
		}
	}
	recorded := map[oracle.Key]Commit{}
	for _, commit := range c.Commits {
		if commit.Database == database {
			recorded[commit.Note.Key] = commit
		}
	}
	quarantined := map[oracle.Key]bool{}
	for _, f := range kept {
		c.checkContent(f, recorded)
		maps.Copy(quarantined, f.keys())
	}
	for _, f := range live {
		c.checkContent(f, recorded)
		c.checkLosses(f, recorded, quarantined)
		c.checkForeignCommits(f, recorded)
	}
	if len(live) > 0 {
		// Rows are no measure of commits in a database that was vacuumed or rolled back.
		if !slices.ContainsFunc(c.Rewrites, func(x Rewrite) bool { return x.Database == database }) {
			c.checkQuarantineCounts(kept, live[0].keys())
		}
		c.checkDeposedWrites(live[0], recorded)
	}
}

// checkContent reports rows that were never committed or have the wrong content.
func (c *checker) checkContent(f Copy, recorded map[oracle.Key]Commit) {
	if len(f.Wrong) > 0 {
		c.reportf("%s: %s%s holds %d rows with other content than was committed: %v", f.Database, f.Node, describeOrigin(f), len(f.Wrong),
			firstFew(f.Wrong))
	}
	var phantom []oracle.Key
	for k := range f.keys() {
		commit, known := recorded[k]
		quarantinedLoss := commit.Note.Discarded && f.Entry != ""
		rolledBack := commit.Note.Aborted && !quarantinedLoss
		if !known || rolledBack {
			phantom = append(phantom, k)
		}
	}
	if len(phantom) > 0 {
		c.reportf("%s: %s%s holds %d rows that nobody committed: %v", f.Database, f.Node, describeOrigin(f), len(phantom), firstFew(phantom))
	}
}

// checkLosses reports successful commits that are missing from the replica f. It tolerates a missing commit in
// these cases:
//
//   - A node saved the commit in quarantine or in a renamed database file.
//   - The commit was made while a fault had removed or replaced the database file.
//   - The test made the commit in a separate file and then swapped that file in for the database. SQLite may
//     have applied the old database's WAL to the file and destroyed the commit.
//
// No case excuses a commit that lsnode had confirmed to be on disk on a quorum. Only a rollback does.
func (c *checker) checkLosses(f Copy, recorded map[oracle.Key]Commit, quarantined map[oracle.Key]bool) {
	held := f.keys()
	var synced, silent []oracle.Key
	for k, commit := range recorded {
		if held[k] || !commit.Note.Committed || c.rolledBack(commit) {
			continue
		}
		if commit.Note.Synced != 0 {
			synced = append(synced, k)
		}
		if !quarantined[k] && !c.displaced(commit) {
			silent = append(silent, k)
		}
	}
	if len(synced) > 0 {
		c.reportf("%s: %s%s lacks %d commits of which a sync was answered: %v", f.Database, f.Node, describeOrigin(f), len(synced),
			firstFew(synced))
	}
	if len(silent) > 0 {
		c.reportf("%s: %s%s lacks %d commits that are in no quarantine: %v", f.Database, f.Node, describeOrigin(f), len(silent),
			firstFew(silent))
	}
}

// rolledBack reports whether a rollback that the test ran may have removed the commit.
func (h *History) rolledBack(commit Commit) bool {
	return slices.ContainsFunc(h.Rewrites, func(x Rewrite) bool {
		return x.Rollbacks > 0 && x.Database == commit.Database && x.From <= commit.Note.Done && commit.Note.Intended <= x.Until
	})
}

// rollbacksBefore returns how many rollbacks of a database may have taken effect by the given time.
func (h *History) rollbacksBefore(database string, at int64) (n int) {
	for _, x := range h.Rewrites {
		if x.Database == database && x.From <= at {
			n += x.Rollbacks
		}
	}
	return n
}

// The displaced method reports whether a commit's loss is excused because the test removed or replaced the
// database file. This covers commits made between that fault and lsnode's repair of the file.
//
// The test also commits to a replacement file before swapping it in. Those commits are excused if SQLite may
// have applied the old file's WAL to the replacement.
func (c *checker) displaced(commit Commit) bool {
	return slices.ContainsFunc(c.Displacements, func(x Displacement) bool {
		from := x.From
		if commit.Strange && x.Mixed != 0 {
			from = x.Mixed
		}
		return x.Node == commit.Node && x.Database == commit.Database && from <= commit.Note.Done &&
			commit.Note.Done <= x.Until
	})
}

// checkForeignCommits reports commits that have leaked into a replica from outside the cluster. Some faults
// overwrite a node's database with a different file, and lsnode must never replicate that file's commits.
func (c *checker) checkForeignCommits(f Copy, recorded map[oracle.Key]Commit) {
	var found []oracle.Key
	for k := range f.keys() {
		if recorded[k].Strange {
			found = append(found, k)
		}
	}
	if len(found) > 0 {
		c.reportf("%s: %s%s holds %d commits of a file that was put in its place: %v", f.Database, f.Node, describeOrigin(f), len(found),
			firstFew(found))
	}
}

// checkQuarantineCounts verifies the number of lost commits that lsnode reports for each quarantined database.
// Each test commit adds one row. The true number is thus the number of quarantined rows that are missing from
// the cluster's database.
//
// If lsnode marks its count as inexact, the count may be lower than the true number. An inexact count of 1 is
// always accepted, because lsnode reports 1 when it cannot count at all.
func (c *checker) checkQuarantineCounts(kept []Copy, held map[oracle.Key]bool) {
	for _, f := range kept {
		var only int64
		for k := range f.keys() {
			if !held[k] {
				only++
			}
		}
		switch {
		case f.Exact && f.Commits != only:
			c.reportf("%s: quarantine entry %s of %s counts %d commits; there are %d", f.Database, f.Entry, f.Node, f.Commits,
				only)
		case !f.Exact && f.Commits > max(only, 1):
			c.reportf("%s: quarantine entry %s of %s counts at least %d commits; there are %d", f.Database, f.Entry, f.Node,
				f.Commits, only)
		}
	}
}

// checkDeposedWrites reports replicated commits that began on one node while a different node was accepting
// writes.
//
// SQL sent over the network is exempt, because it runs on the primary wherever the client is.
func (c *checker) checkDeposedWrites(f Copy, recorded map[oracle.Key]Commit) {
	held := f.keys()
	windows := c.windows(f.Database)
	var late []oracle.Key
	for k, commit := range recorded {
		at := commit.Note.Intended
		if held[k] && !commit.Sent && slices.ContainsFunc(windows,
			func(w Window) bool { return w.Node != commit.Node && w.From < at && at < w.Until }) {
			late = append(late, k)
		}
	}
	if len(late) > 0 {
		c.reportf("%s: %d commits were made on a node while another took writes, and were shipped: %v", f.Database, len(late),
			firstFew(late))
	}
}

// checkReads reports a reader that failed, read nothing, waited too long, or found its file missing. It also
// reports a reader that saw the data revert to an older state, unless the node changed epoch or quarantined
// commits at about that time.
func (c *checker) checkReads(r Reads) {
	who := fmt.Sprintf("%s: the %s reader on %s", r.Database, r.Client, r.Node)
	if r.Error != "" {
		c.reportf("%s failed: %s", who, r.Error)
	}
	if len(r.Looks) == 0 {
		c.reportf("%s has seen nothing", who)
	}
	most := MaxReadGap
	if c.Run.Crowded {
		most = maxCrowdedGap
	}
	epochs, rollbacks := c.epochsOf(r.Node, r.Database), 0
	for i := 1; i < len(r.Looks); i++ {
		before, now := r.Looks[i-1], r.Looks[i]
		if c.readsExcepted(r, before[0], now[0]) {
			continue
		}
		if gap := time.Duration(now[0] - before[0]); r.Node != "" && gap > most+c.baselineGap(before[0], now[0]) {
			c.reportf("%s got no answer for %v, from %d on", who, gap, before[0])
		}
		switch {
		case now[1] < 0:
			c.reportf("%s found no file at %d", who, now[0])
		case now[1] >= before[1] || epochs.consumeChange(before[0], now[0]):
		case rollbacks < c.rollbacksBefore(r.Database, now[0]):
			rollbacks++
		default:
			c.reportf("%s saw %d and then %d in one epoch, at %d", who, before[1], now[1], now[0])
		}
	}
}

// The epochs type lists two kinds of events on a node: entering a new epoch, and moving lost commits to the
// quarantine directory. The checker normally fails if a replica goes back to older data. Each listed event
// permits one such step back.
type epochs []Epoch

// consumeChange reports whether a replica was allowed to go back to older data in the given period. It searches
// e for an event that can discard commits: the node entered a new epoch, or moved commits to the quarantine
// directory. It removes the event that it finds, so that each event counts only once.
func (e *epochs) consumeChange(from, until int64) bool {
	return e.consume(from, until, false) || e.consume(from, until, true)
}

// The consume method searches e for an event that explains why a replica went back to older data in the given
// period. It removes that event and reports whether it found one. The last argument selects the kind of event:
//   - true: the node moved lost commits to the quarantine directory.
//   - false: the node entered a new epoch.
//
// One failover can cause both events, so removing an epoch change also removes a quarantine event from the same
// period.
func (e *epochs) consume(from, until int64, kept bool) bool {
	late := slack
	if kept {
		late = maxDiscardDelay
	}
	at := slices.IndexFunc(*e, func(x Epoch) bool {
		return x.Kept == kept && x.After-int64(slack) <= until && from <= x.By+int64(late)
	})
	if at < 0 {
		return false
	}
	*e = slices.Delete(*e, at, at+1)
	if !kept {
		e.consume(from, until, true)
	}
	return true
}

// baselineGap measures how slow the machine was around the given period. It returns the longest gap between two
// reads of a plain SQLite database, which lsnode does not manage.
func (c *checker) baselineGap(from, until int64) (longest time.Duration) {
	for _, r := range c.Reads {
		for i := 1; i < len(r.Looks) && r.Node == ""; i++ {
			a, b := r.Looks[i-1][0], r.Looks[i][0]
			if a <= until+int64(baselineWindow) && from-int64(baselineWindow) <= b {
				longest = max(longest, time.Duration(b-a))
			}
		}
	}
	return longest
}

// epochsOf lists a node's epoch changes and quarantines for one database. Either event can discard commits that
// were lost in a failover, so the replica may then go back to older data.
//
// Polling can miss epochs, so a jump from epoch 3 to 6 counts as three changes.
func (c *checker) epochsOf(node, database string) (all epochs) {
	last := uint64(0)
	for _, e := range c.Epochs {
		if e.Node != node || e.Database != database {
			continue
		}
		changes := uint64(1)
		if !e.Kept {
			if last != 0 && e.Epoch > last {
				changes = min(e.Epoch-last, maxMissedEpochs)
			}
			last = e.Epoch
		}
		for range changes {
			all = append(all, e)
		}
	}
	return all
}

// A node's epoch can rise several times between two status polls, and each rise allows its replica to go back
// to older data once. maxMissedEpochs caps how many rises the checker counts for one such gap.
const maxMissedEpochs = 10

// describeOrigin returns a phrase for error messages that says where a database file comes from: restored from
// the archive, or set aside (quarantined) by a node. It returns "" for a node's current replica.
func describeOrigin(f Copy) string {
	switch {
	case f.Restored:
		return ", restored from the archive,"
	case f.Entry != "":
		return " in quarantine " + f.Entry
	}
	return ""
}

func firstFew[T any](list []T) []T { return list[:min(5, len(list))] }
