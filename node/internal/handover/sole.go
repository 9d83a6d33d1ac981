package handover

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/archiving"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/replication/role"
)

// archiveAsSoleVoter uploads the last commits of a sole voter that stops. Its applications can commit during the scan
// that precedes capture, so it waits for that scan until ctx is done.
func (h *Coordinator) archiveAsSoleVoter(ctx context.Context, r *role.Session) error {
	if r.Archiver == nil {
		return nil
	}
	if len(h.unscanned()) > 0 {
		flushErr := h.Archives().Flush(ctx, r) // the scan must not use up the time of the other databases
		if err := h.awaitScans(ctx); err != nil {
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
		problem := d.Progress.Status(d.Name, d.Path, time.Now()).Error
		if path := d.Capture.ReplacedPath(); problem == "" && path != "" { // the status shows that only after capture's next check
			problem = path + " was replaced"
		}
		if err := d.CheckVolume(); err != nil {
			problem = err.Error()
		}
		if problem == "" || h.TXLog.Last(d.Name).IsZero() || d.Location.Missing() {
			continue
		}
		// Some problems, such as a failed fsync, do not stop capture.
		if _, err := d.Flush(ctx); err == nil {
			continue
		}
		// No application can commit to a file that is not a database. An error leaves the rows unknown.
		if rows, _ := d.Inspect(ctx); rows != dbfile.NoRows || d.CheckVolume() != nil {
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

func (h *Coordinator) awaitScans(ctx context.Context) error {
	h.Databases.Await(ctx, func() bool { return len(h.unscanned()) == 0 })
	if names := h.unscanned(); len(names) > 0 {
		return fmt.Errorf("archive the last commits before stopping: this node has not finished reading %s, "+
			"so the archive may lack commits until the node starts again", strings.Join(names, ", "))
	}
	return nil
}

// unscanned returns the databases with a file whose capture has not started in this term.
func (h *Coordinator) unscanned() (names []string) {
	if h.Role.Opened() {
		return nil
	}
	for _, d := range h.Databases.All() {
		if d.Progress.State() == api.StateFenced && !d.AwaitsRestore() && d.Progress.Undecided() == nil {
			names = append(names, d.Name)
		}
	}
	return names
}
