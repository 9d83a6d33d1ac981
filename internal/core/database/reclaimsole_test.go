package database

import (
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Only a single voter's file overrides its log. Any other primary needs the WAL to prove its unlogged commits.
func TestOnlyASingleVoterReclaimsItsWAL(t *testing.T) {
	for name, sole := range map[string]bool{"single voter": true, "several voters": false} {
		t.Run(name, func(t *testing.T) {
			s, _ := stoppingSole(t)
			testenv.Must(t, s.d.File.Wal().Truncate(2<<20)) // large enough to be worth a scan
			r := NewPrimary(s.d, &Session{Sole: func() bool { return sole }})
			r.reclaims.lasting(time.Now().Add(-lastingFull), s.d.TXLog.Last(s.d.Name))
			if got := r.prepareReclaim(t.Context(), nil, syscall.ENOSPC) != nil; got != sole {
				t.Errorf("a truncation is prepared = %t, want %t; status: %s", got, sole, s.status().Error)
			}
		})
	}
}
