package verify

import (
	"context"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
)

func TestAuditFinishesDailyDespiteHourlyRestarts(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audited")
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		finished := 0
		for range 80 {
			ctx, stop := context.WithTimeout(t.Context(), time.Hour)
			scheduleAudits(ctx, path, day, func(ctx context.Context, overdue bool) {
				if overdue || backoff.Sleep(ctx, day) {
					finished++
				}
			})
			stop()
		}
		if finished != 3 {
			t.Errorf("%d passes finished in 80 hours, want 3", finished)
		}
	})
}
