package clock

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestStoreIsConsultedOnlyWhileAJumpIsInDoubt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead, reads atomic.Int64
		var down atomic.Bool
		began := time.Now()
		ahead.Store(int64(-time.Hour))
		c := newClock(func() (time.Time, time.Duration) {
			return time.Now().Add(time.Duration(ahead.Load())), time.Since(began)
		})
		go c.Consult(t.Context(), func(context.Context) (string, time.Time, error) {
			if reads.Add(1); down.Load() {
				return "", time.Time{}, errors.New("the store is down")
			}
			return "store", time.Now(), nil
		})
		time.Sleep(2 * readingTTL)
		ahead.Store(0)
		time.Sleep(2 * readingTTL)
		if err := c.CheckSkew(); err != nil || reads.Load() != 1 {
			t.Fatalf("after a correction: %v; %d readings, want 1", err, reads.Load())
		}

		down.Store(true)
		ahead.Store(int64(time.Hour))
		time.Sleep(consultInterval / 2)
		if c.CheckJump() == nil {
			t.Fatal("a failed reading has decided the jump")
		}
		down.Store(false)
		time.Sleep(consultInterval)
		for range 2 * readingTTL / time.Second {
			if c.CheckJump() != nil || c.CheckSkew() == nil || !near(c.Now(), time.Now()) {
				t.Fatalf("with a wrong clock: jump %v, skew %v, time %v", c.CheckJump(), c.CheckSkew(), c.Now())
			}
			time.Sleep(time.Second)
		}
	})
}
