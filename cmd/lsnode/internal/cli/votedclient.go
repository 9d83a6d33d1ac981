//go:build !linux || !cgo

package cli

import (
	"context"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// This is a stub for client-only builds. In full builds, the type reads the archive voter's log, where a
// two-host cluster stores recent commits before archiving them. Reading that log requires Linux and cgo, so a
// restore with a client-only build misses those commits.
type voted struct {
	Dir  string
	Warn func(why error)
}

// Wrap returns places unchanged.
func (voted) Wrap(places []restore.Destination, _ string) []restore.Destination { return places }

// Holds always returns false. Client-only builds cannot read the commits that an archive stores when it acts as
// a voter.
func (voted) Holds(context.Context, store.Store, string) (bool, error) { return false, nil }

// Open returns st unchanged.
func (voted) Open(_ context.Context, st store.Store, _ string) (store.Store, error) { return st, nil }
