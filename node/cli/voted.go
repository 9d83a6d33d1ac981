//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/internal/archiving/voterlog"
)

// voted opens an archive for restoring, and adds the commits that are not archived yet but are in the
// archive voter's log. The archive voter is the archive acting as third voter of a two-host cluster.
type voted = voterlog.Restorer

// withoutVote returns the archive store that st wraps, if st is a [voterlog.Overlay]. Any other store is
// returned unchanged.
func withoutVote(st store.Store) store.Store {
	if e, ok := st.(*voterlog.Overlay); ok {
		return e.Store
	}
	return st
}
