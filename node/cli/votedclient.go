//go:build !linux || !cgo

package cli

import (
	"context"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// voted is a stub for client-only builds. In a full build, this type lets a restore include the latest commits
// of a two-host cluster, which can be in a separate log beside the regular archive. Reading that log requires
// Linux and cgo, so restores in this build omit those commits.
type voted struct {
	Dir  string
	Warn func(why error)
}

// Places returns places unchanged.
func (voted) Places(places []restore.Place, _ string) []restore.Place { return places }

// Holds reports whether a database has commits in the log that a two-host cluster can keep beside its regular
// archive. This build cannot read that log, so the result is always false.
func (voted) Holds(context.Context, store.Store, string) (bool, error) { return false, nil }

// Open returns st unchanged.
func (voted) Open(_ context.Context, st store.Store, _ string) (store.Store, error) { return st, nil }

func withoutVote(st store.Store) store.Store { return st }
