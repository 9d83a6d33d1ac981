package catalog

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// quarantinePollInterval is how often to check the quarantine directory for changes.
const quarantinePollInterval = time.Second

// CountQuarantined sets the number of quarantined commits in each database's status. These are commits that the
// cluster lacks, for example after a failover, and that this node has saved for the operator. It skips
// databases that are no longer replicated.
//
// It first deletes quarantine entries that a crash left incomplete.
func (s *Set) CountQuarantined() error {
	if err := s.Shared.Quarantine.Sweep(); err != nil {
		return fmt.Errorf("remove incomplete quarantine entries: %w", err)
	}
	sums, err := s.Shared.Quarantine.Commits()
	if err != nil {
		s.Shared.Logger.Warn("cannot read some quarantine entries", "error", err)
	}
	for name, commits := range sums {
		if s.Unregistered(name) {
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
		if !backoff.Until(ctx, coalesce.After(quarantinePollInterval)) {
			return nil
		}
	}
}
