//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/internal/archiving/voterlog"
)

// The voted type lets a restore include a two-host cluster's latest commits. An archive that is the third voter
// of such a cluster stores them in a separate log until they are archived.
type voted = voterlog.Restorer

// withoutVote returns a view of the archive that shows only the archived commits. It hides the separate log of
// recent commits that the archive keeps as the third voter of a two-host cluster.
func withoutVote(st store.Store) store.Store {
	if e, ok := st.(*voterlog.Overlay); ok {
		return e.Store
	}
	return st
}
