//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/internal/archiving/voterlog"
)

// voted opens an archive for a restore, including commits that have not been archived in the regular format
// yet. Such commits exist if a two-host cluster uses the archive's object store as its third voter. The cluster
// then writes its latest commits to a separate log in that store.
type voted = voterlog.Restorer

// withoutVote returns a store that shows only the regular archive. A store that was opened for a restore may be
// wrapped in a [voterlog.Overlay], which adds recent commits from a separate log. withoutVote removes that
// wrapper, if any.
func withoutVote(st store.Store) store.Store {
	if e, ok := st.(*voterlog.Overlay); ok {
		return e.Store
	}
	return st
}
