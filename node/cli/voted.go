//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/internal/archiving/voterlog"
)

// voted opens an archive for a restore so that the most recent commits are included. An archive that casts the
// third vote in a two-host cluster stores such commits in a separate log until they are archived.
type voted = voterlog.Restorer

// withoutVote returns the plain archive store behind st. It removes the [voterlog.Overlay], if any, which adds
// the commits that the archive holds only in its role as a voter.
func withoutVote(st store.Store) store.Store {
	if e, ok := st.(*voterlog.Overlay); ok {
		return e.Store
	}
	return st
}
