//go:build !linux || !cgo

package cli

import (
	"context"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// voted is the client-only stub of voterlog.Restorer. Restores in this build omit commits that are only in
// the archive voter's log, because the code that reads this log requires Linux.
type voted struct {
	Dir  string
	Warn func(why error)
}

// Places returns places unchanged.
func (voted) Places(places []restore.Place, _ string) []restore.Place { return places }

// Holds always reports false.
func (voted) Holds(context.Context, store.Store, string) (bool, error) { return false, nil }

// Open returns st unchanged.
func (voted) Open(_ context.Context, st store.Store, _ string) (store.Store, error) { return st, nil }

func withoutVote(st store.Store) store.Store { return st }
