package quorum

import (
	"context"
	"errors"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

// One broken database does not stall the others.
//
// The test simulates a voter that keeps failing to store one database's commits. Commits to a second database
// must still be acknowledged promptly.
func TestOneStuck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		broken := errors.New("can't be read")
		b := NewBarrier(7, "n1", func() ([]string, bool) { return []string{"n1", "n2", "voter-x"}, true }, func(_ context.Context, id string, positions map[string]walstream.Position, _ int, has func(map[string]walstream.Position)) error {
			if id == "n2" {
				return errors.New("no answer")
			}
			time.Sleep(10 * time.Millisecond)
			_, stuck := positions["stuck"]
			positions = maps.Clone(positions)
			delete(positions, "stuck")
			has(positions)
			if stuck {
				return broken
			}
			return nil
		})
		defer b.Close()
		defer cancel()
		go b.Wait(ctx, ctx, "stuck", dbtest.At(7, 1))
		for txid := walstream.TXID(1); txid < 10; txid++ {
			time.Sleep(10 * time.Second)
			pos := dbtest.At(7, txid)
			b.MarkDurable("n1", map[string]walstream.Position{"app": pos})
			begun := time.Now()
			if _, err := b.Wait(ctx, ctx, "app", pos); err != nil || time.Since(begun) > maxArchiveBackoff+100*time.Millisecond {
				t.Errorf("after %v: %v", time.Since(begun), err)
			}
		}
	})
}
