package stray

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/node/api"
)

var errStateUnknown = errors.New("this node has not caught up with the cluster since it started")

// Report adds the stranded and the local files to a status, and returns an error for whatever the node cannot judge.
// It reads no file.
func (t *Tracker) Report(st *api.Status) error {
	st.Databases = slices.DeleteFunc(st.Databases, t.discarded)
	unknown := t.databases.Registry.ScanError()
	for _, f := range *t.surveyed.Load() {
		switch verdict := Decide(f.Facts); {
		case t.adopts() || t.databases.Cluster.State().IsRegistered(f.name):
		case verdict == Stranded:
			reportStranded(st, f)
		case verdict == Local && t.databases.IsTenant(f.name):
			st.LocalFiles = append(st.LocalFiles, f.path)
		case verdict == Unknown && unknown == nil:
			unknown = f.unknown()
		}
	}
	return unknown
}

// discarded reports whether a status entry is left from a file that an earlier term rejected, and that is gone. No
// follower works on that name, so nothing would clear the error.
func (t *Tracker) discarded(db api.Database) bool {
	s := t.databases
	return db.Error != "" && db.Path != "" && !t.adopts() && s.IsTenant(db.Name) && s.Registry.Vanished(db.Name) &&
		!s.Cluster.State().IsRegistered(db.Name) && s.Shared.TXLog.Last(db.Name).IsZero()
}

func (f file) unknown() error {
	return fmt.Errorf("check %s: %w", f.path, cmp.Or(f.err, errStateUnknown))
}

// reportStranded gives a stranded database an error in the status, unless it has a more specific one.
func reportStranded(st *api.Status, f file) {
	i := slices.IndexFunc(st.Databases, func(db api.Database) bool { return db.Name == f.name })
	if i < 0 {
		i, st.Databases = len(st.Databases), append(st.Databases, api.Database{Name: f.name, Path: f.path, State: api.StateRefused})
	}
	if db := &st.Databases[i]; db.Error == "" || db.State == api.StateUnmade {
		db.Error = "it was created when this node was losing or had just lost the primary role, so its commits are only on this node; " +
			"to replicate it, run lsnode switchover --to " + st.Node +
			"; if it is only a backup, run lsnode accept " + shellword.Arguments(f.name, "") + " there, and write backups outside --db-dir" +
			"; to discard it, remove " + f.path
	}
}

// CheckExit returns an error unless a stopping node is known to leave no tenant on this host alone.
func (t *Tracker) CheckExit(ctx context.Context) error {
	return t.check(ctx, Facts.AtRisk, "restart the node and run")
}

// CheckLeave is like [Tracker.CheckExit] for a node that is about to leave its cluster, and cannot make up for it later.
func (t *Tracker) CheckLeave(ctx context.Context) error {
	return t.check(ctx, func(f Facts) bool { return f.AtRisk() || Decide(f) == Unknown }, "run")
}

func (t *Tracker) check(ctx context.Context, counts func(Facts) bool, run string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	defer t.saveLocked()
	if t.databases.Cluster.SoleVoter() || t.databases.Config.Witness {
		return nil
	}
	_ = t.databases.Registry.Scan() // Unreadable omits a failure to store the result
	var unknown error
	// An unreadable directory may hide any file, which can be recent only if this node has been primary.
	if counts(Facts{Content: dbfile.UnknownRows, Recent: !t.term.Load().Began.IsZero()}) {
		unknown = t.databases.Registry.Unreadable()
	}
	t.listLocked()
	var stranded, superseded []string
	for _, f := range t.surveyLocked(ctx, true) {
		switch {
		case !counts(f.Facts):
		case Decide(f.Facts) == Unknown:
			unknown = cmp.Or(unknown, f.unknown())
		case f.Registered:
			superseded = append(superseded, f.path)
		default:
			stranded = append(stranded, f.name)
		}
	}
	var errs []error
	if len(stranded) > 0 {
		errs = append(errs, fmt.Errorf("the commits of %s are only on this node; to replicate them, %s lsnode switchover --to %s; "+
			"to discard them, remove their files; write backups outside --db-dir", strings.Join(stranded, ", "), run, t.databases.Config.Name))
	}
	if len(superseded) > 0 {
		errs = append(errs, fmt.Errorf("the commits in %s are only on this node, and the cluster has other databases of these names; "+
			"%s lsnode status", strings.Join(superseded, ", "), run))
	}
	if unknown != nil {
		errs = append(errs, fmt.Errorf("cannot tell whether a database is only on this node: %w", unknown))
	}
	return errors.Join(errs...)
}
