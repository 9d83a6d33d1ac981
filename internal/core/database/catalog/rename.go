package catalog

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/core/dbname"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream"
)

// EscapedOwner returns the escaped name under which the file at path was discovered, if only that keeps the file from
// being registered under the given name. Otherwise it returns "".
func (r *Registry) EscapedOwner(name, path string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	other, at := r.ownerLocked(name, path)
	if !walstream.ValidName(name) || cmp.Or(r.flags[name], r.added[name], r.found[name], r.flags[other], r.added[other]) != "" ||
		!dbname.Escaped(other) || filepath.Base(at) == config.FileName(other, at) {
		return ""
	}
	return other
}

// Rename unregisters a discovered database on the primary, and registers its file locally as a new database. The file
// is not fenced. The other nodes keep their replicas under the old name, and so does the archive.
func (s *Set) Rename(ctx context.Context, old, name, path string) error {
	// The database may be anywhere between its discovery and its registration.
	for {
		d := s.Known(old)
		if d != nil {
			d.Disowned.Store(true)
		}
		if s.Cluster.State().IsRegistered(old) {
			if err := s.Cluster.RemoveDatabase(ctx, old); err != nil {
				if d != nil {
					d.Disowned.Store(false)
				}
				return err
			}
		} else if d == nil && s.Registry.Detached(old) {
			break
		}
		if err := s.Registry.Detach(old); err != nil {
			return err
		}
		s.Registry.changed.Notify()
		if !backoff.Sleep(ctx, backoff.MaxThrottle) {
			return ctx.Err()
		}
	}
	// Without this evidence, deleting the old name leaves the file alone.
	if err := os.RemoveAll(s.Config.StateDir(old)); err != nil {
		return err
	}
	if !s.Shared.TXLog.Last(old).IsZero() {
		if err := s.Shared.TXLog.Forget(old); err != nil {
			return err
		}
	}
	r := s.Registry
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changeLocked(func() {
		delete(r.found, old)
		delete(r.remembered, old)
		delete(r.adopted, old)
		r.added[name] = path
	})
}
