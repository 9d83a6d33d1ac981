//go:build !linux || !cgo

package cli

import (
	"context"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// voted reads archives as they are: to take up what their vote holds beyond them takes a node's
// log, and that Linux.
type voted struct {
	Dir  string
	Warn func(why error)
}

// Places returns the places as they are.
func (voted) Places(places []restore.Place, _ string) []restore.Place { return places }

// Holds tells that nothing is read there.
func (voted) Holds(context.Context, store.Store, string) (bool, error) { return false, nil }

// Open returns the store as it is.
func (voted) Open(_ context.Context, st store.Store, _ string) (store.Store, error) { return st, nil }

func withoutVote(st store.Store) store.Store { return st }
