//go:build !linux || !cgo

package cli

import (
	"context"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// The voted type is a stub in client-only builds. In full builds, it reads recent commits from the archive
// voter, an object store that acts as the third voter of a two-host cluster. That requires Linux and cgo, so a
// client-only restore misses commits that are not archived yet.
type voted struct {
	Dir  string
	Warn func(why error)
}

// Places returns places unchanged.
func (voted) Places(places []restore.Place, _ string) []restore.Place { return places }

// Holds always returns false. Client-only builds cannot read the commits that an archive stores when it acts as
// a voter.
func (voted) Holds(context.Context, store.Store, string) (bool, error) { return false, nil }

// Open returns st unchanged.
func (voted) Open(_ context.Context, st store.Store, _ string) (store.Store, error) { return st, nil }

func withoutVote(st store.Store) store.Store { return st }
