package daemon

import (
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// The history is from 2001. It survives a retention without expiry, and expires once a period is set again.
func TestRetentionWithoutExpiryAndBack(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		exists := k.addOldHistory()
		cfg, reload := k.config(), make(chan Config)
		cfg.Reload, cfg.ArchivePolicy = reload, policy.Policy{Retention: units.Forever, Grace: time.Millisecond}
		n, log := startLogged(t, cfg)
		k.awaitRecord(n, units.Forever)
		n.waitFor("a check of the archive", func() bool { return n.archived().TXID != "" })
		time.Sleep(time.Minute)
		if !exists() || !strings.Contains(log.String(), "history does not expire") {
			t.Fatalf("the history exists: %t; log:\n%s", exists(), log)
		}
		cfg.ArchivePolicy.Retention = 30 * 24 * time.Hour
		reload <- cfg
		n.waitFor("expiry", func() bool { return !exists() })
	})
}
