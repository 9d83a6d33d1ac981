package catalog

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

// quarantineLook is how often it is looked whether the quarantine has changed.
const quarantineLook = time.Second

// CountQuarantined clears away what a crash has left in quarantine, and makes this node
// know the databases of which commits are kept.
func (s *Set) CountQuarantined() error {
	if err := s.Shared.Quarantine.Sweep(); err != nil {
		return fmt.Errorf("clear quarantine: %w", err)
	}
	sums, err := s.Shared.Quarantine.Commits()
	if err != nil {
		s.Shared.Logger.Warn("some of the quarantine can't be read", "error", err)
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

// WatchQuarantine sees when a person has dropped an entry, until ctx ends.
func (s *Set) WatchQuarantine(ctx context.Context) error {
	var seen time.Time
	for {
		if info, err := os.Stat(s.Shared.Quarantine.Path); err == nil && !info.ModTime().Equal(seen) {
			seen = info.ModTime()
			for _, d := range s.All() {
				d.RefreshQuarantined()
			}
		}
		if !backoff.SleepAligned(ctx, quarantineLook) {
			return nil
		}
	}
}
