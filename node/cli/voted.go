//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/internal/archiving/voterlog"
)

// The voted type lets a restore include commits that are not archived yet. A two-host cluster can use the
// archive's object store as its third voter. The store then also holds a separate log of recent commits, which
// this type reads.
type voted = voterlog.Restorer

// withoutVote returns a view of st that shows only archived commits. A two-host cluster can use the same object
// store as a third voter, which keeps a log of more recent commits. The view hides the voter's log.
func withoutVote(st store.Store) store.Store {
	if e, ok := st.(*voterlog.Overlay); ok {
		return e.Store
	}
	return st
}
