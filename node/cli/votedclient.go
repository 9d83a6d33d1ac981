//go:build !linux || !cgo

package cli

import (
	"context"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// voted is the stub of voterlog.Restorer for builds that cannot run a node. An archive that acts as the third
// voter of a two-host cluster stores recent commits in a separate log. Restores in this build omit the
// commits that are only in that log, because reading it requires Linux and cgo.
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
