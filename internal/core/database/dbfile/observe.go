package dbfile

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/capture"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// samplePages is roughly how many pages to verify against their stored checksums in a spot check. A spot check
// avoids reading a whole database file that is probably intact.
const samplePages = 16

// An observation is the result of comparing a database file with this node's transaction log. It embeds the
// facts that [reconcile.Decide] needs to choose an action, such as repairing the file. The other fields are
// needed to carry out that action.
type observation struct {
	reconcile.Observation
	// Two positions in the transaction log: its end, and the newest position that is also in the cluster's
	// history. They differ if a failover discarded some commits.
	last, cut walstream.Position
	// takeover is where a later primary took over from the epoch of last, or zero.
	takeover walstream.Position
	// Number of application commits that lsnode has not copied from the database to its transaction log, for
	// example because lsnode was stopped. If the number cannot be determined, 1 serves as an estimate.
	commits int
	exact   bool               // Set if the commits field is an exact count, not an estimate.
	matched walstream.Position // log position that the file's content matches; zero if none was found
	// abandoned is set if lsnode has already decided to overwrite the file in a repair. Such a file has no data
	// left to preserve, so it needs no copy in the quarantine directory.
	abandoned bool
	differing []uint32 // the pages to which the content FewPagesDiffer refers
	// mostlyLogged is set if the whole file was read, and at least half of the logged pages are unchanged.
	mostlyLogged bool
}

// observe finds out how the database file relates to the transaction log, so that [reconcile.Decide] can choose
// what to do with the file. Reading a large file is expensive, so observe starts with cheap checks and stops as
// soon as it knows enough:
//
//  1. The path. Is the file missing, was it replaced, or is another program still writing it?
//  2. This node's metadata about the file, and the read-only flag in the database header. Inspection ends here
//     for a writable file, which could change at any moment.
//  3. The content. The whole file is read only if the WAL, the metadata and a sample of pages are inconclusive.
//
// observe has no side effects. If it needs the database opened or locked, it says so in the result.
func (d *Database) observe(ctx context.Context, q *settleRequest) (s observation, err error) {
	s = observation{last: d.TXLog.Last(d.Name), cut: d.LastOnTimeline(q.timeline), exact: true}
	s.takeover, _ = q.timeline.BranchPoint(d.Name, s.last.Epoch)
	s.Quiescent, s.Readable, s.Promoting, s.DivergedTail = true, !q.unreadable, q.alone != nil, s.cut != s.last
	health, _ := d.health()
	switch open := d.IsOpen(); {
	case health != reconcile.Usable:
		s.Path = reconcile.OtherFile
		return s, nil
	case !open && d.Missing():
		if s.Path = reconcile.NoFile; apply.IsPlaceholder(d.Target()) {
			s.Path = reconcile.Placeholder
		}
		return s, nil
	case !open && !s.last.IsZero() && !q.waited && !d.matchesRecord() && !sqlitedb.Still(d.Path, d.Target()+"-wal"):
		// An unfamiliar file is still being written at this path, perhaps by someone restoring a backup. Do not
		// open it yet: that would create a -wal file, and the restore may be about to copy its own.
		s.Quiescent = false
		return s, nil
	case q.unreadable:
	case !open || !q.opened:
		s.Needs = reconcile.NeedsOpen
		return s, nil
	default:
		err = d.observeFile(ctx, q, &s)
	}
	if unreadable(err) && !s.last.IsZero() {
		s.Readable, err = false, nil
	}
	if err != nil || s.Needs != reconcile.NeedsNothing {
		return s, err
	}
	relation := reconcile.Classify(s.Observation)
	if relation == reconcile.Unreadable || relation >= reconcile.Damaged && !s.abandoned && (s.Fenced || !s.MaybeDirty) {
		s.Quiescent = q.waited || sqlitedb.Still(d.Path)
	}
	// These two facts are expensive. They matter only if a candidate might keep a file that it cannot prove.
	if s.Promoting && s.MaybeDirty && s.Fenced && relation >= reconcile.Damaged &&
		(s.Content == reconcile.FewPagesDiffer || s.CountersPlausible) {
		if s.OnlyReplica = q.alone(ctx); s.OnlyReplica {
			s.LogSuffices, err = d.inspect.logSuffices(ctx)
		}
	}
	return s, err
}

// matchesRecord reports whether the state record describes the file that is now at d.Path, rather than an
// earlier file. The state record is this node's stored metadata for the database.
func (d *Database) matchesRecord() bool {
	r, err := d.record()
	return err == nil && r.Mine
}

// observeFile fills in s with this node's metadata about the open database file, and with whether the file is
// read-only. For a read-only file, it goes on to inspect the content.
func (d *Database) observeFile(ctx context.Context, q *settleRequest, s *observation) error {
	record := d.replica.Record()
	s.MatchesRecord, s.MaybeDirty, s.Tampered = record.Mine, record.Open, record.Odd
	mark, err := d.replica.Mark()
	if err != nil {
		s.Needs = reconcile.NeedsOpen // Opening recovers the wal-index, or locks clients out.
		return nil
	}
	if s.Fenced, err = d.markCounts(mark); err != nil {
		return err
	}
	switch {
	case !s.Fenced: // Applications can still write to the file, so its content is not inspected.
		return nil
	case !q.locked || !d.replica.Fenced():
		// The mark is only a header flag. The write lock keeps other connections from committing during the
		// inspection.
		s.Needs = reconcile.NeedsLock
		return nil
	case s.MaybeDirty:
		return d.observeWritten(ctx, s, record)
	}
	return d.observeReplica(ctx, s)
}

// observeWritten looks for commits that are in the database but missing from the transaction log. It is for a
// file that used to be writable and is read-only now, typically on a former primary.
//
// It tries the cheapest method first:
//   - Count the WAL's commits after the last logged one. The WAL does not show changes that bypassed SQLite, so
//     also spot-check some pages of the main file.
//   - Read the whole file and compare it with the log.
//   - If neither the WAL nor the file matches the log, call observeUnproven to check whether the file is the
//     same database at all.
func (d *Database) observeWritten(ctx context.Context, s *observation, record apply.Record) error {
	last, ok := d.TXLog.LastHeader(d.Name)
	if !ok {
		s.commits, s.exact = 1, false
		return nil
	}
	table := d.inspect.tableAt(s.last)
	place, err := d.inspect.capturedWALPosition(ctx, last)
	if err != nil {
		return err
	}
	commits, proven, err := capture.Uncaptured(ctx, d.File, place, table)
	// A damaged WAL proves nothing, and may hold commits. A node that could become primary with such a file must fail.
	if errors.Is(err, sqlitefile.ErrWALDiffers) && !s.Promoting {
		commits, proven, err = 1, false, nil
	}
	if err != nil {
		return err
	}
	s.WALContinues, s.ExtraCommits = proven, commits > 0
	if proven && !s.Tampered {
		var wrong []uint32
		if table != nil {
			if wrong, err = capture.BelowFenced(ctx, d.File, place.Frame, table, samplePages); err != nil {
				return err
			}
		}
		if s.CapturedIntact = len(wrong) == 0; s.CapturedIntact && commits > 0 {
			if s.CapturedIntact, err = d.inspect.checkpointIntact(ctx, place.Frame); s.CapturedIntact || err != nil {
				s.commits = commits
				return err
			}
		}
		if s.CapturedIntact {
			if s.CapturedIntact, err = d.inspect.firstPageMatches(ctx, table); s.CapturedIntact || err != nil {
				// Every application commit in SQLite's WAL is also in lsnode's transaction log, and no damage
				// was found. So the file matches the end of the transaction log.
				s.Content = reconcile.AtLogEnd
				return err
			}
		}
	}
	if err := d.inspect.compareWithLog(ctx, s); err != nil || s.WALContinues || s.Content >= reconcile.EarlierState {
		return err
	}
	return d.observeUnproven(ctx, s, record, last)
}

// observeReplica determines which position a read-only replica is at.
//
// The node has recorded a position for the file, but a power loss or another program may have changed the file
// since. Depending on that risk, observeReplica trusts the recorded position, verifies a sample of pages, or
// reads the whole file.
func (d *Database) observeReplica(ctx context.Context, s *observation) error {
	at := d.replica.Applied()
	switch {
	case s.MatchesRecord && at.IsZero():
		s.abandoned = true
		// The file is about to be overwritten with another node's data. If a failover discarded every commit in
		// the transaction log, the log will be replaced as well. There is then no need to cut the discarded
		// commits from it.
		s.DivergedTail = s.DivergedTail && !s.cut.IsZero()
		return nil
	case d.state.get().Finding == reconcile.ApplyFailed, d.state.get().Finding == reconcile.PositionRejected:
		return d.observeMismatch(ctx, s)
	// The file's saved position is behind the transaction log. Trust that position, unless the file needs full
	// verification, as after a power loss. The position may then be out of date, and replaying the log from
	// there would overwrite newer pages with older ones.
	case !at.IsZero() && at != s.last && d.replica.Doubt() != apply.DoubtAll:
		s.Content, s.matched, s.LogSuffices = reconcile.EarlierState, at, true
		return nil
	}
	if doubt := d.replica.Doubt(); doubt != apply.DoubtAll {
		touched, err := d.File.StillTouched()
		var wrong []uint32
		known := s.MatchesRecord && d.inspect.tableAt(s.last) != nil
		if err == nil && !touched && known && doubt == apply.DoubtSome {
			wrong, err = d.inspect.mismatchedPages(ctx, capture.Below, samplePages)
		}
		switch {
		case err != nil:
			return err
		case touched || len(wrong) > 0:
			s.Needs = reconcile.NeedsDistrust
			return nil
		case known:
			s.Content = reconcile.AtLogEnd
			return nil
		}
	}
	err := d.inspect.compareWithLog(ctx, s)
	if err == nil && s.Content < reconcile.EarlierState && s.DivergedTail {
		s.LogSuffices, err = d.inspect.logSuffices(ctx)
	}
	return err
}

// observeMismatch reads the whole replica after its checksum has disagreed with the primary's. If the replica has
// exactly the content of a logged commit, its own pages are not the cause, and it may be the only intact copy.
func (d *Database) observeMismatch(ctx context.Context, s *observation) (err error) {
	if err := d.inspect.compareWithLog(ctx, s); err != nil {
		return err
	}
	// If only the stored page checksums were wrong, the log still repairs the file.
	if s.LogSuffices, err = d.inspect.logSuffices(ctx); err != nil {
		return err
	}
	rejected := d.state.get().Finding == reconcile.PositionRejected
	if s.Mismatch = s.Content >= reconcile.EarlierState && (rejected || !s.LogSuffices); s.Mismatch {
		s.LogSuffices = false
	}
	s.matched = walstream.Position{} // Applying the same transactions would fail again.
	return nil
}

// LastOnTimeline returns the newest position in the database's log that is also on the given timeline. A
// timeline is the cluster's history of epochs.
func (d *Database) LastOnTimeline(line state.Timeline) walstream.Position {
	return d.LastOnTimelineOf(line, d.Name, d.TXLog.Last(d.Name))
}

// LastOnTimelineOf returns the newest position in the named database's transaction log that has survived all
// failovers, or zero if there is none. The "line" argument is the cluster's timeline, which records the
// surviving commits. The search runs backward from the position "last".
func (s *Shared) LastOnTimelineOf(line state.Timeline, name string, last walstream.Position) walstream.Position {
	return line.Cut(name, last, func(epoch walstream.Epoch, txid walstream.TXID) (walstream.Position, bool) {
		return s.TXLog.Floor(name, walstream.Position{Epoch: epoch, TXID: txid})
	})
}
