package handover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/background"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// archiveAsSoleVoter ends the requests of a sole voter that stops, and then uploads its last commits. Such a node never
// fences, so only that order keeps it from confirming a write that the archive lacks.
func (s shutdown) archiveAsSoleVoter(ctx context.Context, r *role.Session) error {
	if r.Archiver == nil {
		return nil
	}
	s.endRequests(ctx, r)
	if err := s.uploadLast(ctx, r); err != nil {
		return err
	}
	s.archivedTerm.Store(r)
	return nil
}

// endRequests refuses new proxied and SQL writes, lets the running ones finish, and closes the proxies, because any
// request can write. Uploads continue meanwhile.
func (s shutdown) endRequests(ctx context.Context, r *role.Session) {
	defer background.Run(s.uploadEarly)()
	r.Phase.RefuseWrites()
	left := s.writesTimeLeft()
	draining, cancel := context.WithTimeout(ctx, left)
	defer cancel()
	var sql sync.WaitGroup
	defer sql.Wait()
	sql.Go(func() { s.FinishSQL(draining) })
	s.Proxies.AwaitWrites(draining, left-proxyGrace)
	s.catchUp(ctx, r)
	s.StopProxies(time.Now().Add(s.deadline.transferLeft()))
}

// catchUp waits for the scans and the upload of a backlog, which can take long, while the proxies still serve reads. It
// returns at the next commit: a read may have made it, and further ones would leave a slow store too little time for the
// last upload. uploadLast reports the failures.
func (s shutdown) catchUp(ctx context.Context, r *role.Session) {
	ctx, cancel := context.WithTimeout(ctx, s.applicationTimeLeft())
	defer cancel()
	committed := r.First.Next().Captured
	go func() {
		defer cancel()
		backoff.Until(ctx, committed)
	}()
	_ = s.awaitScans(ctx, s.unscanned())
	s.Archives().FlushEarly(ctx, r)
}

// uploadLast performs a sole voter's last upload. Applications can commit during the scan that precedes capture, after
// the node's start or in a new database, so it waits for that scan until ctx is done.
func (h *Coordinator) uploadLast(ctx context.Context, r *role.Session) error {
	h.Databases.Discover()
	if names := h.unscanned(); len(names) > 0 {
		flushErr := h.Archives().Flush(ctx, r) // the scan must not use up the time of the other databases
		if err := h.awaitScans(ctx, names); err != nil {
			return errors.Join(err, flushErr)
		}
	}
	err := h.Archives().FlushOnShutdown(r, h.deadline.transferLeft())
	return errors.Join(err, h.checkCaptured(ctx))
}

// checkCaptured returns an error if applications can have committed to a replicated database that this node cannot read,
// for example because it waits for its former volume. The last upload covers only the log.
func (h *Coordinator) checkCaptured(ctx context.Context) error {
	var names []string
	var cause string
	for _, d := range h.Databases.All() {
		status := d.Progress.Status(d.Name, d.Path, time.Now())
		if status.State == api.StateUnmade { // awaitScans has covered the databases that existed before the last upload
			continue
		}
		problem := status.Error
		if path := d.Capture.ReplacedPath(); problem == "" && path != "" { // the status shows that only after capture's next check
			problem = path + " was replaced"
		}
		volumeErr := d.CheckVolume()
		if volumeErr != nil {
			problem = volumeErr.Error()
		}
		// Open connections can still commit to the file behind a missing link.
		noFile := d.Location.Missing() && sqlitedb.Refused(volumeErr) != dbfile.AwaitsLink
		if problem == "" || h.TXLog.Last(d.Name).IsZero() || noFile {
			continue
		}
		// Some problems, such as a failed fsync, do not stop capture.
		if _, err := d.Flush(ctx); err == nil {
			continue
		}
		// No application can commit to a file that is not a database. An error leaves the rows unknown.
		if rows, _ := d.Unadopted.Inspect(ctx); rows != dbfile.NoRows || d.CheckVolume() != nil {
			names = append(names, d.Name)
			cause = problem
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("archive the last commits before stopping: the archive may lack commits of %s "+
		"until the node starts again without this error: %s", strings.Join(names, ", "), cause)
}

// checkConfirmed returns an error if a sync has confirmed a commit that a sole voter's last upload missed. Applications
// that write to the file themselves can commit and sync until the node exits. Call it after the node's tasks have returned.
func (h *Coordinator) checkConfirmed() error {
	r := h.archivedTerm.Load()
	if r == nil || h.Transferred(r) {
		return nil
	}
	names := h.Archives().SyncedButUnarchived(r)
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("archive the last commits before stopping: a sync has confirmed commits of %s after the last upload; "+
		"they are archived when this node starts again; to avoid this, stop the application first", strings.Join(names, ", "))
}

// archivesAlone reports whether there is an archive, and no other node can take over to upload this node's commits.
func (h *Coordinator) archivesAlone() bool {
	return h.Cluster.SoleVoter() && h.Archives().Config.Archive != ""
}

// missedUpload returns the error of a stop that finds no term in which to upload, or nil if no upload is due.
func (h *Coordinator) missedUpload() error {
	if !h.archivesAlone() {
		return nil
	}
	return archiving.ErrNoTerm
}

// awaitScans waits until the given sorted databases are captured or rejected. It ignores later ones, because signups
// may never pause.
func (h *Coordinator) awaitScans(ctx context.Context, names []string) error {
	scanned := func() bool {
		names = slices.DeleteFunc(h.unscanned(), func(name string) bool {
			_, awaited := slices.BinarySearch(names, name)
			return !awaited
		})
		return len(names) == 0
	}
	if !h.Databases.Await(ctx, scanned) && !scanned() {
		return fmt.Errorf("archive the last commits before stopping: this node has not finished reading %s, "+
			"so the archive may lack commits until the node starts again", strings.Join(names, ", "))
	}
	return nil
}

// unscanned returns the sorted names of the databases whose capture is about to start in this term.
func (h *Coordinator) unscanned() []string {
	return slices.DeleteFunc(h.Databases.Names(), func(name string) bool { return !awaitsScan(h.Databases.Known(name)) })
}

// awaitsScan reports whether a database may have commits, and the primary has neither opened nor rejected it. It does
// not open the file, because a scan of a large import would block that.
func awaitsScan(d *database.Database) bool {
	switch {
	case d == nil: // the term has yet to start its worker
		return true
	case d.Progress.NotCreated(): // that state lasts until the worker's next attempt has succeeded
		return !d.Missing() && !dbfile.ReadJournal(d.Path).First
	}
	return d.Progress.Opening() && !d.AwaitsRestore()
}
