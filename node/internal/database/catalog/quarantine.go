package catalog

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

// quarantinePollInterval is how often to check the quarantine directory for changes.
const quarantinePollInterval = time.Second

// CountQuarantined counts the commits that were lost in failovers and saved on this node, and shows the number
// in each database's status. It skips databases that are no longer replicated.
//
// It first deletes saved entries that a crash left incomplete.
func (s *Set) CountQuarantined() error {
	if err := s.Shared.Quarantine.Sweep(); err != nil {
		return fmt.Errorf("remove incomplete quarantine entries: %w", err)
	}
	sums, err := s.Shared.Quarantine.Commits()
	if err != nil {
		s.Shared.Logger.Warn("cannot read some quarantine entries", "error", err)
	}
	for name, commits := range sums {
		if s.unregistered(name) {
			continue
		}
		if d, err := s.Get(name); err == nil {
			d.Progress.SetQuarantined(commits)
		}
	}
	return nil
}

// WatchQuarantine refreshes the quarantine counts whenever the directory changes, for example when an
// operator drops an entry. It runs until ctx is done.
func (s *Set) WatchQuarantine(ctx context.Context) error {
	var seen time.Time
	for {
		if info, err := os.Stat(s.Shared.Quarantine.Path); err == nil && !info.ModTime().Equal(seen) {
			seen = info.ModTime()
			for _, d := range s.All() {
				d.RefreshQuarantined()
			}
		}
		if !backoff.SleepAligned(ctx, quarantinePollInterval) {
			return nil
		}
	}
}
