//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/internal/archiving/voterlog"
)

// voted opens archives so that they include the transactions that only the archive voter holds.
type voted = voterlog.Restorer

// withoutVote returns the plain archive store, without the overlay that adds the archive voter's
// transactions. A store without that overlay is returned unchanged.
func withoutVote(st store.Store) store.Store {
	if e, ok := st.(*voterlog.Overlay); ok {
		return e.Store
	}
	return st
}
