package database

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/sys/space"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"golang.org/x/sys/unix"
)

// errOffTimeline indicates that a node or the archive offered data from a position that is not in the
// cluster's history (its timeline).
var errOffTimeline = errors.New("the source is not on the cluster's timeline")

// errBehind indicates that a copy of the database is too old to replace the local replica. Using it would lose
// commits that are still valid.
var errBehind = errors.New("the source is behind")

// archiveRest is how long replicas are seeded from other nodes after the archive has failed to respond.
const archiveRest = time.Minute

// archivePatience limits a search of the archive while other nodes can supply the replica. The store's own retries
// take minutes.
const archivePatience = 15 * time.Second

// seed creates a replica of the database when this node has no file for it. It prefers the archive, which spares other
// nodes from reading their whole file. The archive comes last if it is failing or is not known to have the database,
// because a sync of a new database waits for this replica.
func (f *Follower) seed(ctx context.Context) error {
	u := f.Upstream
	if u.Archive == nil {
		return f.seedFromNodes(ctx)
	}
	archived := func() bool { return u.Archived(f.Database.Name) && !u.archiveFailing() }
	// A joining node learns of a database before it learns of its uploads, so it decides when the turn has come.
	release := func() {}
	if !archived() {
		done, err := u.Seeds.Acquire(ctx)
		if err != nil {
			return err
		}
		release = done
	}
	if archived() {
		release()
		err := f.seedFromArchive(ctx, false)
		if err == nil || ctx.Err() != nil {
			return err
		}
		f.Database.Logger.Warn("cannot seed this replica from the archive; using another node", "database", f.Database.Name,
			"reason", err)
		return f.seedFromNodes(ctx)
	}
	err := f.seedFromNodes(ctx)
	release()
	// The first attempts can fail merely because the primary is still opening a new database.
	f.seedAttempts++
	if err == nil || ctx.Err() != nil || f.seedAttempts < nodeSeedAttempts {
		return err
	}
	if archiveErr := f.seedFromArchive(ctx, true); archiveErr != nil {
		return errors.Join(err, archiveErr)
	}
	return nil
}

// nodeSeedAttempts is how often seed tries the nodes before it resorts to an archive that is unlikely to help.
const nodeSeedAttempts = 6

func (u *Upstream) archiveFailing() bool {
	at := u.archiveFailed.Load()
	return at != nil && time.Since(*at) < archiveRest
}

// seedFromNodes tries the running nodes in the order of Upstream.Sources, and leaves a slow one for the next.
func (f *Follower) seedFromNodes(ctx context.Context) error {
	var errs []error
	for nodes := f.Upstream.Sources(); len(nodes) > 0; {
		source := nodes[0]
		err := f.Database.RestoreReplica(ctx, f.Upstream.Epoch, func(ctx context.Context) (conn net.Conn, err error) {
			conn, source, err = f.dialSource(ctx, nodes)
			return conn, err
		}, f.Upstream.timeline())
		if err == nil || ctx.Err() != nil {
			return err
		}
		nodes = slices.DeleteFunc(slices.Clone(nodes), func(id string) bool { return id == source })
		// Report each distinct error only once.
		if !slices.ContainsFunc(errs, func(e error) bool { return e.Error() == err.Error() }) {
			errs = append(errs, err)
		}
	}
	return fmt.Errorf("seed %s: %w", f.Database.Name, errors.Join(errs...))
}

// seedFromArchive creates the replica from the newest state in the archive. Later transactions are then
// pulled from the nodes' logs. Unless it is the last resort, it gives up if the archive is failing or slow to search.
func (f *Follower) seedFromArchive(ctx context.Context, lastResort bool) error {
	done, err := f.Upstream.Restores.Acquire(ctx)
	if err != nil {
		return err
	}
	defer func() { done() }()
	if !lastResort && f.Upstream.archiveFailing() {
		return errors.New("the archive has just failed for another database")
	}
	search, cancel := context.WithTimeout(ctx, archivePatience)
	defer cancel()
	if lastResort {
		search = ctx
	}
	p, err := f.Upstream.Archive(search, f.Database.Name)
	if err != nil {
		if ctx.Err() == nil && !errors.Is(err, restore.ErrNoDatabase) && !errors.Is(err, restore.ErrDamaged) {
			f.Upstream.archiveFailed.Store(new(time.Now()))
		}
		return err
	}
	if err := f.Database.checkSource(f.Upstream.timeline(), p.Position); err != nil {
		return fmt.Errorf("restore %s from the archive: %w", f.Database.Name, err)
	}
	if smallRestore(p) {
		smallDone, err := f.Upstream.SmallRestores.Acquire(ctx)
		if err != nil {
			return err
		}
		done()
		done = smallDone
	}
	f.Database.Logger.Info("seeding from the archive", "database", f.Database.Name, "path", f.Database.Path,
		"position", p.Position, "point_time", p.Time, "bytes", p.Plan.Bytes())
	return f.Database.RestoreFromArchive(ctx, f.Upstream.Epoch, p)
}

// checkSource checks that this node may replace its replica with a version of the database from another node or
// the archive. That version is at the given position, and must meet two conditions:
//   - It has no commit that a failover discarded.
//   - It has every commit of this node that no failover discarded.
func (d *Database) checkSource(line state.Timeline, at walstream.Position) error {
	if !line.Contains(d.Name, at) {
		return fmt.Errorf("%w: it is at %s", errOffTimeline, at)
	}
	// Find this node's last commit that no failover has discarded. The replacement database must include that
	// commit. Otherwise this node would lose commits that it has acknowledged.
	own := d.LastOnTimeline(line)
	if at.Compare(own) < 0 {
		return fmt.Errorf("%w: it is at %s, and this node's log is at %s", errBehind, at, own)
	}
	d.ReportLostCommits(own)
	return nil
}

// RestoreReplica makes the replica equal to another node's. It fetches only the differing pages if a file
// exists, and all pages otherwise. Data that only this node had is quarantined first.
func (d *Database) RestoreReplica(ctx context.Context, authority walstream.Epoch, dial pull.Dialer,
	line state.Timeline) error {
	_, err := d.Settle(ctx, line)
	switch {
	case errors.Is(err, dbfile.ErrAbsent):
		return d.createReplica(ctx, authority, dial, line)
	case err != nil:
		return err
	}
	return d.repair(ctx, authority, dial, line, nil)
}

// repair makes the replica equal to another node's. It compares page checksums, fetches the pages that differ,
// and applies them as one transaction, so that readers are not interrupted. The transaction log then restarts
// at the other node's position. If the page size differs, the replica is recreated instead.
//
// The local checksums are cached, so they do not reveal damage on disk. The caller can list damaged pages in
// found.Damaged, and repair always fetches those. If found is nil or [dbfile.Report.AllListed] is false, repair
// first recomputes all checksums from the file.
func (d *Database) repair(ctx context.Context, authority walstream.Epoch, dial pull.Dialer, line state.Timeline,
	found *dbfile.Report) error {
	damaged := 0 // Number of damaged pages in the database's status, for the log message below.
	if found == nil {
		// The caller passed no damage report. Create one that claims a damaged page without giving its number,
		// so that the code below checks every page.
		found = &dbfile.Report{Unlisted: 1}
		damaged = d.Progress.Status(d.Name, d.Path, time.Now()).DamagedPages
	}
	done, err := d.FetchLimiter.Acquire(ctx)
	if err != nil {
		return err
	}
	defer done()
	d.Events.Add(events.Event{Type: events.Repair, Change: events.ChangeBegun, Database: d.Name})
	have := d.Table.Clone()
	if !found.AllListed(have.PageCount()) {
		if have, err = d.FileSums(ctx); err != nil {
			return err
		}
	}
	for no := range found.Damaged {
		if no <= have.PageCount() {
			have.Set(no, 0)
		}
	}
	txn, spool, err := d.fetch(ctx, dial, line, have, d.File.PageSize())
	if err != nil {
		return err
	}
	defer spool.Close()
	if txn.PageSize != d.File.PageSize() {
		return d.replaceReplica(ctx, authority, have, txn, spool)
	}
	if err := d.RestrictReused(ctx); err != nil {
		return err
	}
	release, err := d.Gate.Enter(authority)
	if err != nil {
		return err
	}
	defer release()
	if err := d.BeginRepair(ctx, have, spool.Held() > 0 || txn.PageCount != have.PageCount()); err != nil {
		return err
	}
	defer d.LockContent()()
	if err := d.overwriteLocked(ctx, txn); err != nil {
		return err
	}
	if err := d.restartLog(ctx, txn, spool.Held()); err != nil {
		return err
	}
	if damaged > 0 {
		d.Logger.Warn("damage is repaired", "database", d.Name, "path", d.Path, "pages", damaged)
	}
	d.Counts.Repairs.Inc()
	d.Counts.RepairedPages.Add(float64(spool.Held()))
	return spool.Remove()
}

// overwriteLocked durably applies the pages of a repair. The caller holds the content lock.
func (d *Database) overwriteLocked(ctx context.Context, txn *walstream.Txn) error {
	d.Progress.Expect(txn.Post)
	if err := d.Replica().Repair(ctx, txn); err != nil {
		return fmt.Errorf("repair %s: %w", d.Path, err)
	}
	return d.Replica().Sync(ctx)
}

// enterToCreate returns the options for a new replica, and enters the gate. The options come first, because they need a
// query to the primary, which may be down. An election would wait for that response inside the gate.
func (d *Database) enterToCreate(ctx context.Context, authority walstream.Epoch) (_ apply.CreateOptions, release func(), _ error) {
	options, err := d.Modes.CreateOptions(ctx)
	if err != nil {
		return options, nil, err
	}
	release, err = d.Gate.Enter(authority)
	return options, release, err
}

// createReplica copies the whole database from another node to create a replica that does not exist yet. The
// file is built under a temporary name and renamed into place.
func (d *Database) createReplica(ctx context.Context, authority walstream.Epoch, dial pull.Dialer, line state.Timeline) error {
	done, err := d.FetchLimiter.Acquire(ctx)
	if err != nil {
		return err
	}
	defer done()
	txn, spool, err := d.fetch(ctx, dial, line, nil, 0)
	if err != nil {
		return err
	}
	defer spool.Close()
	options, release, err := d.enterToCreate(ctx, authority)
	if err != nil {
		return err
	}
	defer release()
	if err := d.createFrom(ctx, txn, spool, options); err != nil {
		return err
	}
	return spool.Remove()
}

// replaceReplica recreates a replica whose page size has changed. Connections to the old file get an error
// and must reopen the path.
func (d *Database) replaceReplica(ctx context.Context, authority walstream.Epoch, have *pagesum.Table, txn *walstream.Txn,
	spool *pull.Spool) error {
	options, release, err := d.enterToCreate(ctx, authority)
	if err != nil {
		return err
	}
	defer release()
	old := d.Pin()
	if !d.File.AtPath() { // the download may have taken long
		return fmt.Errorf("rebuild %s: %w", d.Path, dbfile.ErrNotExamined)
	}
	d.Logger.Warn("the primary's page size has changed; rebuilding the replica", "database", d.Name,
		"was", d.File.PageSize(), "now", txn.PageSize)
	if err := d.BeginRepair(ctx, have, true); err != nil {
		return err
	}
	if err := d.Replica().Retire(); err != nil {
		return err
	}
	if err := d.Close(ctx); err != nil {
		return err
	}
	if err := old.ReplaceWithPlaceholder(); err != nil {
		return err
	}
	return d.createFrom(ctx, txn, spool, options)
}

// createFrom makes a complete download the replica, and starts the log at its position. The caller has entered the gate.
func (d *Database) createFrom(ctx context.Context, txn *walstream.Txn, spool *pull.Spool, options apply.CreateOptions) error {
	d.Progress.Expect(txn.Post)
	if err := d.buildReplica(ctx, txn, spool, options); err != nil {
		return err
	}
	if err := d.restartLog(ctx, txn, 0); err != nil {
		return err
	}
	return d.Fence(ctx)
}

// buildReplica turns a complete download of the database into a replica, including its page checksums and other
// bookkeeping files. If possible, the downloaded file itself becomes the replica, which avoids a copy.
// buildReplica closes the download.
func (d *Database) buildReplica(ctx context.Context, txn *walstream.Txn, spool *pull.Spool,
	options apply.CreateOptions) (err error) {
	if err := d.prepareForReplica(); err != nil {
		return err
	}
	table, err := pagesum.Open(d.TablePath(), txn.PageSize)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, table.Close()) }()
	options.Table, options.StatePath, options.From = table, d.AppliedPath(), spool.File()
	err = apply.CreateWith(ctx, d.Target(), options, func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error) {
		spool.SumsInto(table, txn.PageCount)
		return &txn.Header, table, sqlitefile.WriteMark(w, sqlitefile.MarkFenced)
	})
	if errors.Is(err, unix.EXDEV) {
		options.From = ""
		if err = space.Check(filepath.Dir(d.Target()), int64(txn.PageCount)*int64(txn.PageSize)); err == nil {
			err = apply.Create(ctx, d.Target(), &txn.Header, txn.Pages, options)
		}
	}
	return errors.Join(err, spool.Close())
}

// fetch downloads another node's pages into a temporary file, resuming an interrupted download if there is one.
// If the caller passes the checksums of the local pages, fetch downloads only the pages that differ. On
// success, the caller must close the returned Spool.
func (d *Database) fetch(ctx context.Context, dial pull.Dialer, line state.Timeline, have pull.Sums,
	pageSize uint32) (*walstream.Txn, *pull.Spool, error) {
	dir := d.spoolPath()
	if err := errors.Join(os.MkdirAll(d.Dir, 0o700), d.CreateDirectory()); err != nil {
		return nil, nil, err
	}
	if d.DownloadsBeside(have == nil) {
		if err := os.RemoveAll(dir); err != nil { // An earlier attempt may have filled the data directory.
			return nil, nil, err
		}
		dir = d.DownloadDir()
	}
	spool, err := pull.OpenSpool(dir, d.Name)
	if err != nil {
		return nil, nil, err
	}
	client := pull.NewClient(pull.ClientConfig{Dial: d.countingDialer(dial), Logger: d.Logger})
	txn, err := client.Repair(ctx, pull.Repair{
		Database: d.Name, Have: have, PageSize: pageSize, Spool: spool, Progress: d.reportProgress,
	})
	if err == nil {
		err = d.checkSource(line, txn.Post)
	}
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("repair %s: %w", d.Name, err), spool.Close())
	}
	return txn, spool, nil
}

// spoolPath returns the path at which pages from other nodes are stored until they are applied.
func (d *Database) spoolPath() string { return filepath.Join(d.Dir, "spool") }

// removeSpools removes the temporary files of interrupted downloads, which the replica no longer needs.
func (d *Database) removeSpools() {
	for _, path := range []string{d.spoolPath(), d.archiveSpoolPath(), d.DownloadDir()} {
		if err := os.RemoveAll(path); err != nil {
			d.Logger.Warn("cannot remove obsolete pages that were fetched for a replica", "database", d.Name,
				"path", path, "error", err)
		}
	}
}

// reportProgress shows in the database's status how far a page download from another node has progressed, and
// logs it every few seconds.
func (d *Database) reportProgress(p pull.Progress) {
	d.Progress.SetCopied(api.Progress{Done: int64(p.Done), Total: int64(p.Total), Unit: "pages"})
	if d.progressDue() || p.Done == p.Total {
		d.Logger.Info("fetching pages", "database", d.Name, "compared", p.Done, "of", p.Total, "received", p.Received)
	}
}

const progressEvery = 5 * time.Second

// progressDue returns true at most once per progressEvery. It is safe for concurrent use.
func (d *Database) progressDue() bool {
	now, last := time.Now(), d.reported.Load()
	return (last == nil || now.Sub(*last) > progressEvery) && d.reported.CompareAndSwap(last, &now)
}

// restartLog makes the transaction log start over at the position of a new or repaired replica. The replica's
// content must already be durable. The page count is used only for reporting.
//
// A crash just before this call is harmless: the node repairs the replica again at the next start.
func (d *Database) restartLog(ctx context.Context, txn *walstream.Txn, pages int) error {
	if err := d.rebaseLog(ctx, txn); err != nil {
		return err
	}
	d.Progress.SetDamaged(0)
	d.Progress.SetVisible(txn.Post)
	d.Logger.Info("replica is complete", "database", d.Name, "path", d.Path, "position", txn.Post)
	d.Events.Add(events.Event{
		Type: events.Repair, Change: events.ChangeDone, Database: d.Name, Pages: pages, Epoch: uint64(txn.Post.Epoch),
		TXID: txn.Post.TXID.String(),
	})
	return nil
}

// rebaseLog durably discards the database's logged transactions, and starts its log at the end of txn.
func (d *Database) rebaseLog(ctx context.Context, txn *walstream.Txn) error {
	base := txn.Header
	base.Kind, base.Pre, base.WAL = walstream.KindBase, walstream.Position{}, walstream.WALPosition{}
	base.Dated = false
	if err := d.TXLog.Base(&base); err != nil {
		return fmt.Errorf("start log of %s at %s: %w", d.Name, base.Post, err)
	}
	return d.TXLog.Sync(ctx)
}
