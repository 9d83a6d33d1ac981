package chaos

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/history"
)

// withReplicas adds an archive, which rollbacks need, and a second database, so that the --take replica has one to
// leave out.
func (u *setup) withReplicas(Options) {
	dir := filepath.Join(u.dir, "archive")
	u.err = os.Mkdir(dir, 0o755)
	u.Args = append(u.Args, "--archive", "file://"+dir)
	if len(u.Databases) == 1 {
		u.Databases = append(slices.Clone(u.Databases), "other")
	}
}

// disturbReplicas restarts read replicas, and meanwhile runs a VACUUM and a rollback on the primary.
func (a *injector) disturbReplicas() error {
	restarts := a.fork(a.ctx)
	ended := make(chan error, 1)
	go func() { ended <- restarts.restartReplicas() }()
	var err error
	steps := []func(string) error{a.vacuum, a.rollBack}
	for _, i := range a.rng.Perm(len(steps)) {
		database := a.Databases[a.rng.IntN(len(a.Databases))]
		err = errors.Join(err, a.pause(0, time.Second), steps[i](database))
	}
	return errors.Join(err, <-ended)
}

// restartReplicas stops or kills the ephemeral replica, and each other replica half of the time, and restarts them.
func (a *injector) restartReplicas() error {
	var stopped []*testcluster.Node
	for i, n := range a.extras {
		if !a.topology.extras[i].ephemeral && a.rng.IntN(2) == 0 {
			continue
		}
		if err := a.pause(0, 500*time.Millisecond); err != nil {
			return err
		}
		if !n.Running() {
			return fmt.Errorf("the read replica %s has exited: %v: %s", n, n.WaitExit(a.ctx), lastLine(n.LogTail(2000)))
		}
		if stopped = append(stopped, n); a.rng.IntN(2) == 0 {
			a.recordFault("SIGKILL of a read replica", n, false)
			n.Kill()
			continue
		}
		a.recordFault("SIGTERM of a read replica", n, false)
		// A replica that is stopped while it is still joining exits with an error.
		if err := n.Terminate(30 * time.Second); errors.Is(err, testcluster.ErrKilled) {
			return err
		}
	}
	return errors.Join(a.pause(0, 2*time.Second), a.start(stopped...))
}

// onPrimary calls do with the current primary until it succeeds. The concurrent fault can make any attempt fail.
func (a *injector) onPrimary(what string, do func(*testcluster.Node) error) (err error) {
	for {
		if n, _ := a.PrimaryNow(a.ctx); n != nil {
			if err = do(n); err == nil {
				a.recordFault(what, n, false)
				return nil
			}
		}
		if ended := a.pause(50*time.Millisecond, 200*time.Millisecond); ended != nil {
			return fmt.Errorf("%s: %w", what, errors.Join(err, ended))
		}
	}
}

func (a *injector) vacuum(database string) error {
	from := app.Clock()
	defer func() { a.file.Rewrite(history.Rewrite{Database: database, From: from, Until: app.Clock()}) }()
	return a.onPrimary("VACUUM of "+database, func(n *testcluster.Node) error {
		return command("sqlite3", "-cmd", ".timeout 2000", n.DB(database), "VACUUM")
	})
}

// rollBack runs "lsnode rollback" to a restore point that is a moment old.
func (a *injector) rollBack(database string) error {
	var x history.Rewrite
	err := a.onPrimary("rollback of "+database, func(n *testcluster.Node) error {
		from := app.Clock()
		txid, err := a.restorePoint(n, database)
		if err := errors.Join(err, a.pause(50*time.Millisecond, 300*time.Millisecond)); err != nil {
			return err
		}
		if x.Rollbacks++; x.From == 0 { // an attempt that fails may still have taken effect
			x.From = from
		}
		_, err = n.Run(a.ctx, "rollback", "--yes", "--timeout", "20s", "--txid", txid, database)
		return err
	})
	x.Database, x.Until = database, app.Clock()
	a.file.Rewrite(x)
	return err
}

// restorePoint returns a TXID that the archive can restore exactly, and that covers all commits before the call.
func (a *injector) restorePoint(primary *testcluster.Node, database string) (string, error) {
	var synced struct{ TXID string }
	// Each attempt waits for a later commit, so short attempts would never succeed while the archiver lags.
	out, err := primary.Run(a.ctx, "sync", "--archived", "--json", "--timeout", "2m", database)
	if err := errors.Join(err, json.Unmarshal([]byte(out), &synced)); err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(a.ctx, 5*time.Second)
	defer cancel()
	st, err := primary.WaitFor(ctx, "the archived commit", func(st testcluster.Status) bool {
		return st.Archived(database).TXID >= synced.TXID
	})
	return st.Archived(database).TXID, err
}

// checkUntaken returns an error if a --take replica has a database that it should have left out.
func (s *scenario) checkUntaken(ctx context.Context) error {
	for _, n := range s.extras {
		st, err := n.Status(ctx)
		if err != nil {
			return err
		}
		for _, d := range st.Databases {
			if !s.stores(n, d.Name) {
				return fmt.Errorf("%s has database %s, which it does not take", n, d.Name)
			}
		}
	}
	return nil
}
