package archiving

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

// NewArchiver returns the archiver for one term as primary, or nil if no archive is configured.
func (a *Archives) NewArchiver(r *role.Session) (*fanout.Archiver, error) {
	if a.Config.Archive == "" {
		return nil, nil
	}
	dir := filepath.Join(a.Config.DataDir, "archive")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create directory for the archive's temporary files: %w", err)
	}
	reports := a.reports()
	var places []fanout.Destination
	for _, s := range a.destinations {
		places = append(places, fanout.Destination{URL: s.url, Archiver: a.newDestinationArchiver(r, s, reports, dir)})
	}
	return fanout.New(places...), nil
}

// newDestinationArchiver returns the archiver that writes to one destination during a term.
func (a *Archives) newDestinationArchiver(r *role.Session, dest *destination, reports *fanout.Reports,
	dir string) *archiver.Archiver {
	log := a.Logger
	if len(a.destinations) > 1 {
		log = log.With("archive", dest.url)
	}
	node := &archiverNode{archives: a, term: r, dest: dest, reports: reports}
	return archiver.New(archiver.Config{
		Log: a.TXLog, Node: node, Registry: node, Cluster: a.Cluster.ID(),
		Self: a.Cluster.Self(), Name: a.Config.Name, File: a.Databases.ArchivedName, Meta: a.placementMeta, Epoch: r.Epoch, Dir: dir,
		Start: func(db string) walstream.Position {
			history := a.Cluster.State().History
			if len(history) == 0 {
				return walstream.Position{}
			}
			return history[len(history)-1].Start[db]
		},
		Encrypted: len(a.Config.ArchiveRecipients) > 0, Policy: a.Policy(), Observe: a.recordEvent, Logger: log, Agree: a.checkClocks,
		Hold: archiver.HoldAll, DeleteStore: dest.deletableStore, // MaintainRetention lifts the hold
		Test: func(ctx context.Context, db string) (restore.Result, error) { return a.testRestore(ctx, dest.url, db) },

		ConfirmOwner: node.ConfirmOwner, RetentionSince: node.RetentionSince, SchemaRenewal: node.SchemaRenewal,
		OpenWatched: node.OpenWatched, ReadCurrent: node.ReadCurrent, PeerLogs: node.PeerLogs,
		Opening: func() bool { return r.Progressing() && !a.Role.Opened() },
		OnAbandoned: func(db string, epoch walstream.Epoch) {
			if d := a.Databases.Known(db); d != nil {
				d.Warning.NoteAbandoned(epoch)
			}
		},
		Unaccepted: node.Unaccepted,
	})
}

// checkClocks returns an error if this host's clock disagrees with a store's or another node's. The archiver
// then deletes no expired objects, because a wrong clock could make them expire early.
//
// storeTime is the current time according to the store at url, or zero if unknown. checkClocks records that
// reading first, so that the check includes it.
func (a *Archives) checkClocks(url string, storeTime time.Time) error {
	if !storeTime.IsZero() {
		a.Clock.Observe(url, storeTime)
	}
	return a.Clock.CheckSkew()
}

// recordEvent updates the metrics and the event log for an archiver event.
func (a *Archives) recordEvent(e archiver.Event) {
	counts := a.Metrics.Database(e.Database)
	switch e.Kind {
	case archiver.KindSegment:
		counts.ArchiveSegments.Inc()
	case archiver.KindCompaction:
		counts.ArchiveCompactions.Inc()
	case archiver.KindSnapshot:
		counts.ArchiveSnapshots.Inc()
		a.Events.Add(events.Event{Type: events.Archive, Change: events.ChangeSnapshot, Database: e.Database})
	case archiver.KindDelete:
		counts.ArchiveDeletes.Add(float64(e.Objects))
		return
	case archiver.KindError:
		counts.ArchiveErrors.Inc()
		return
	case archiver.KindTest:
		a.Events.Add(events.Event{Type: events.Archive, Change: events.ChangeTested, Database: e.Database,
			TXID: e.TXID.String()})
		return
	case archiver.KindDamage:
		a.Events.Add(events.Event{Type: events.Archive, Change: events.ChangeDamaged, Database: e.Database,
			Reason: e.Err.Error()})
		return
	}
	a.uploadedAt.Store(new(time.Now()))
	counts.ArchivedAt.Set(float64(e.Time.UnixMilli()) / 1000)
}

// archiverNode gives the archiver of one destination access to the primary. It implements [archiver.Node].
type archiverNode struct {
	archives *Archives
	term     *role.Session
	dest     *destination
	reports  *fanout.Reports
}

// Store implements [archiver.Node].
func (a *archiverNode) Store(ctx context.Context) (store.Store, error) {
	return a.archives.storeForEpoch(ctx, a.dest, uint64(a.term.Epoch))
}

// SchemaRenewal tells the archiver which transaction holds no data, so that its upload can wait.
func (a *archiverNode) SchemaRenewal(db string) walstream.Header {
	if d := a.archives.Databases.Known(db); d != nil {
		if h := d.SchemaRenewal.Load(); h != nil {
			return *h
		}
	}
	return walstream.Header{}
}

// Unaccepted implements [archiver.Config].Unaccepted. This node reports the epochs that an earlier primary has recorded as
// its own problem, so that the operator accepts them on the node that retains them.
func (a *archiverNode) Unaccepted(db string, recorded []walstream.Epoch) []walstream.Epoch {
	d := a.archives.Databases.Known(db)
	if d == nil {
		return recorded
	}
	for _, epoch := range recorded {
		d.Warning.NoteAbandoned(epoch)
	}
	return d.Warning.Unaccepted()
}

// Majority waits until the current end of a database's log is durable on a quorum, and returns that
// position. It implements [archiver.Node].
func (a *archiverNode) Majority(ctx context.Context, db string) (walstream.Position, error) {
	r := a.term
	pos := a.archives.TXLog.Last(db)
	if pos.Epoch != r.Epoch {
		return pos, fmt.Errorf("%w: the position is %s", dbfile.ErrDeposed, pos)
	}
	if d := a.archives.Databases.Known(db); d != nil && d.FileMayOverrideLog() {
		d.SyncChanged(ctx)
	}
	if err := a.archives.TXLog.Sync(ctx); err != nil {
		return pos, err
	}
	r.Barrier.MarkDurable(a.archives.Cluster.Self(), map[string]walstream.Position{db: pos})
	if _, err := r.Barrier.Wait(ctx, r.Ctx, db, pos); err != nil {
		return pos, err
	}
	if !r.Valid() {
		return pos, dbfile.ErrDeposed
	}
	return pos, nil
}

// Report implements [archiver.Node].
func (a *archiverNode) Report(db string) archiver.Report {
	r := a.archives.report(a.reports, db, a.dest.index)
	if r.TXID == 0 && a.archives.unreadableMarker(a.dest.url, db).exists() {
		r.Unreadable = true
	}
	return r
}

// reports returns a view of the archive progress recorded in the replicated state.
func (a *Archives) reports() *fanout.Reports {
	return fanout.NewReports(a.Config.Archives(),
		func(db string) json.RawMessage { return a.Cluster.State().Archive[db] }, a.Cluster.SetArchive)
}

// report returns a database's archive progress at the destination with the given index, as recorded in the
// replicated state. If the recorded progress cannot be decoded, report logs the error.
func (a *Archives) report(reports *fanout.Reports, db string, index int) archiver.Report {
	// Every status and health check needs the reports of all databases, and most of them are unchanged.
	raw, decoded := a.Cluster.State().Archive[db], &a.destinations[index].decoded
	if len(raw) == 0 {
		decoded.Delete(db)
		return archiver.Report{}
	}
	if last, ok := decoded.Load(db); ok && bytes.Equal(last.(*decodedReport).raw, raw) {
		return last.(*decodedReport).Report
	}
	r, err := reports.Decode(raw, index)
	if err != nil {
		a.Logger.Error("cannot read archive progress", "database", db, "error", err)
	}
	decoded.Store(db, &decodedReport{r, raw})
	return r
}

// decodedReport is a report with the record from which it was decoded. It is never modified.
type decodedReport struct {
	archiver.Report
	raw json.RawMessage
}

// Tell records a database's archive progress in the replicated state. It implements [archiver.Node].
func (a *archiverNode) Tell(ctx context.Context, db string, r archiver.Report) error {
	err := a.reports.Publish(ctx, db, a.dest.index, r)
	if err == nil && r.Unreadable {
		a.archives.unreadableMarker(a.dest.url, db).remove()
	}
	return err
}
