package archiving

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestSmallDatabasesAreRecoveredConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		const small = 2 * restoreSlots
		start, broken := time.Now(), errors.New("broken")
		sizes := append(make([]int64, small), 1<<30, 1<<30, 0)
		err := recoverEach(t.Context(), slog.New(slog.NewTextHandler(&log, nil)), "step", sizes, func(i int) error {
			if time.Sleep(time.Minute); i == small+1 {
				return broken
			}
			return nil
		})
		// The small databases take two rounds, each large one takes its own, and none starts after the failure.
		if rounds := time.Since(start).Minutes(); rounds != 4 || !errors.Is(err, broken) || !strings.Contains(log.String(), "done=65") {
			t.Errorf("%v rounds, %v, log:\n%s", rounds, err, &log)
		}
	})
}
