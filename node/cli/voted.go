//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/internal/archiving/voterlog"
)

// The voted type lets a restore include a two-host cluster's latest commits. Such a cluster can store them in a
// separate log in the archive before they reach the backups.
type voted = voterlog.Restorer

// withoutVote returns a view of the archive that shows only the backups. It hides the recent commits that a
// two-host cluster stores there separately when the archive acts as a voter.
func withoutVote(st store.Store) store.Store {
	if e, ok := st.(*voterlog.Overlay); ok {
		return e.Store
	}
	return st
}
