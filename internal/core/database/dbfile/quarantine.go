package dbfile

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// quarantineSnapshot saves a copy of the database in the quarantine directory, so that an operator can recover
// commits that the cluster lacks. Those are the commits after the given position. Their number and timestamps
// are saved with the copy.
func (d *Database) quarantineSnapshot(ctx context.Context, from walstream.Position, s *observation) (err error) {
	if all, err := d.discountDelivered(ctx, s); all || err != nil {
		return err
	}
	snapshot, err := d.File.Snapshot(ctx, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, snapshot.Close()) }()
	last := s.last
	logged, counted := d.History.countLost(from, last)
	entry := quarantine.Entry{
		Database: d.Name, Node: d.NodeName, Path: d.Path, Epoch: uint64(last.Epoch), From: from.String(), To: last.String(),
		Logged: logged, Uncaptured: s.commits, Exact: s.exact && counted, Found: time.Now(),
	}
	if err := d.setEntryTimes(&entry, from); err != nil {
		return err
	}
	// If no commit is known to be lost, report an estimate of one, because the saved copy may still hold lost data.
	fewest := uint64(1 - min(s.commits, 1))
	switch {
	case logged > 0 && from != s.cut:
		// The logged commits may have reached other nodes, which leaves the commits that were never logged.
		entry.Logged, entry.Exact = fewest, false
	case from.IsZero() && !counted:
		// The log starts after the cut, and the cluster may have the commits before that start.
		entry.Logged = max(fewest, d.History.lostCommits(d.TXLog.First(d.Name), last))
	}
	path, err := d.Quarantine.Keep(entry, snapshot, d.File.PageSize())
	if space.Full(err) && d.ReadReplica && s.commits == 0 && !d.replica.Record().Open {
		// These commits came from a primary, which quarantines them itself. Waiting for space would keep them visible.
		d.Events.Add(events.Event{
			Type: events.Quarantine, Database: d.Name, Epoch: entry.Epoch, Commits: entry.Commits(),
			Change: events.ChangeFailed, Reason: "dropped without a copy: " + err.Error(),
		})
		d.Logger.Warn("dropping received commits that the cluster does not have; look for them on the former primary",
			"database", d.Name, "commits", entry.Commits(), "from", entry.From, "to", entry.To, "reason", err)
		return nil
	}
	if err != nil {
		return err
	}
	branch, err := d.branchPoint(ctx, from, last, snapshot)
	if err == nil {
		err = d.Quarantine.KeepBranch(filepath.Base(path), branch)
	}
	// Failing to save the database's state from before the lost commits is not fatal. The copy that contains
	// those commits is already saved. The operator just cannot compare the two versions.
	if err != nil {
		d.Logger.Warn("cannot save the database's state before the quarantined commits", "database", d.Name, "error", err)
	}
	d.RefreshQuarantined()
	notify.Signal(d.Quarantined)
	d.Counts.Quarantined.Add(float64(entry.Commits()))
	d.Events.Add(events.Event{
		Type: events.Quarantine, Database: d.Name, Epoch: entry.Epoch, Commits: entry.Commits(), Reason: "saved in " + path,
	})
	d.Logger.Warn("quarantined commits that the cluster does not have", "database", d.Name, "id", filepath.Base(path),
		"commits", entry.Commits(), "exact", entry.Exact, "from", entry.From, "to", entry.To, "path", path)
	return nil
}

// discountDelivered corrects the count of unlogged commits if the next primary took over beyond the end of this node's
// log. A primary that dies while its log stalls has sent commits that it never logged. The result is true only if
// both the number of commits and the file's checksum show that the cluster has all of them.
func (d *Database) discountDelivered(ctx context.Context, s *observation) (all bool, err error) {
	if s.takeover.TXID <= s.last.TXID || s.DivergedTail || !s.exact {
		return false, nil
	}
	left := s.commits - int(s.takeover.TXID-s.last.TXID)
	s.commits, s.exact = max(left, 1), false
	if left != 0 {
		return false, nil
	}
	file, err := d.inspect.readSums(ctx)
	return err == nil && file.Checksum() == s.takeover.Checksum, err
}

// setEntryTimes sets the timestamps in a quarantine entry, which show the time span of the saved commits.
// Unknown timestamps are left unset.
func (d *Database) setEntryTimes(entry *quarantine.Entry, cut walstream.Position) error {
	if entry.Logged > 0 {
		for txn, err := range d.TXLog.Since(d.Name, cut) {
			if err != nil {
				// Continue without the timestamp, because quarantining the file matters more.
				d.Logger.Warn("cannot read the time of the first quarantined commit from the log", "database", d.Name,
					"error", err)
				break
			}
			if txn.Kind != walstream.KindEpoch {
				entry.Begun = txn.Time
				break
			}
		}
		if last, ok := d.TXLog.LastHeader(d.Name); ok {
			entry.Ended = last.Time
		}
	}
	if entry.Uncaptured > 0 {
		info, err := d.File.Wal().Stat()
		if err != nil {
			return fmt.Errorf("read the WAL's modification time: %w", err)
		}
		entry.Written = info.ModTime()
	}
	return nil
}

// RefreshQuarantined updates the number of quarantined commits in the status.
func (d *Database) RefreshQuarantined() {
	sums, err := d.Quarantine.Commits()
	if err != nil {
		d.Logger.Warn("cannot read some quarantine entries", "error", err)
	}
	d.Progress.SetQuarantined(sums[d.Name])
}

// ReportLostCommits logs an error if the transaction log lists unreplicated commits whose database file was
// removed while lsnode was not running. Without the file, no copy can be saved for an operator to recover them
// from. The argument is the last commit that survives.
func (d *Database) ReportLostCommits(cut walstream.Position) {
	last := d.TXLog.Last(d.Name)
	lost := d.History.lostCommits(cut, last)
	if lost == 0 || d.IsOpen() {
		return
	}
	kept, err := d.Quarantine.List()
	if err == nil && slices.ContainsFunc(kept, func(e quarantine.Entry) bool {
		return e.Database == d.Name && e.To == last.String()
	}) {
		return
	}
	d.Logger.Error("commits that the cluster does not have are lost: their file was removed while lsnode was not running",
		"database", d.Name, "path", d.Path, "commits", lost, "from", cut, "to", last)
}

// BeginRepair gives up the replica's content, which is about to be overwritten with pages from another node.
// Every such repair calls it, after those pages have arrived. If the replica has diverged without evidence of
// damage, and the repair changes it, BeginRepair first quarantines it.
//
// The sums argument holds the checksums of the file's present pages.
func (d *Database) BeginRepair(ctx context.Context, sums *pagesum.Table, changes bool) error {
	if changes && d.state.get().Finding == reconcile.Diverged {
		last := d.TXLog.Last(d.Name)
		if err := d.quarantineSnapshot(ctx, last, &observation{last: last, cut: last, commits: 1}); err != nil {
			return err
		}
	}
	d.state.note(reconcile.NoFinding)
	if err := d.replica.Forget(ctx); err != nil {
		return err
	}
	defer d.LockContent()()
	d.setSumsLocked(sums)
	return nil
}
