package status

import (
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// clockJump records that a primary dates its backups by a clock that the host no longer has. Only the operator knows
// whether the jump was a correction.
func (f *findings) clockJump(st api.Status, jump error) {
	if jump == nil || st.Role != api.RolePrimary || st.Archive.State == api.ArchiveOff {
		return
	}
	p := f.add(health.KindArchive, false, "if the host's clock is correct now, restart lsnode; otherwise correct the clock",
		"a restore by time may return the wrong state, and no backups expire, because the clock of %s has jumped: %v", f.node, jump)
	p.Code = health.CodeClockJump
}
