//go:build !linux || !cgo

package cli

import (
	"context"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// voted is a stub that ignores the transactions that only the archive voter holds. Reading them needs the
// node's transaction log code, which requires Linux.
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
