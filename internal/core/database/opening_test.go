package database

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
)

func TestOnlyAFinishedFirstAttemptIsProgress(t *testing.T) {
	s := newTestNode(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stalled, attempts := make(chan struct{}), make(chan struct{}, 1000)
		term := &Session{Compare: func(context.Context, *Database) error {
			<-stalled
			attempts <- struct{}{}
			return errors.New("refused")
		}}
		r := NewPrimary(New(s.d.Shared, "tenant", s.path, s.dir, nil, nil), term)
		r.Queue(nil)
		go func() { _ = r.Run(ctx) }() // returns nil once ctx is done
		if time.Sleep(progressWindow / 2); term.Progressing() {
			t.Error("a stalled attempt counts as progress")
		}
		close(stalled)
		if synctest.Wait(); !term.Progressing() {
			t.Error("a finished attempt does not count as progress")
		}
		if time.Sleep(progressWindow); term.Progressing() || len(attempts) < 2 {
			t.Errorf("after %d attempts, progress is %t; want retries that do not count", len(attempts), term.Progressing())
		}
	})
}

// Slots expire with time, so on a starved host they alone would let every database start.
func TestNoDatabaseOpensWhileTheProcessHasABacklog(t *testing.T) {
	s := newTestNode(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		spare := make(chan struct{})
		defer close(spare)
		s.d.OpenLimiter, s.d.AwaitCPU = dbfile.NewLimiter(), func(context.Context) { <-spare }
		var started atomic.Int32
		term := &Session{Compare: func(ctx context.Context, _ *Database) error {
			started.Add(1)
			<-ctx.Done()
			return ctx.Err()
		}}
		var turn chan struct{}
		for i := range 10 {
			r := NewPrimary(New(s.d.Shared, fmt.Sprint(i), s.path, s.dir, nil, nil), term)
			turn = r.Queue(turn)
			go func() { _ = r.Run(ctx) }() // returns nil once ctx is done
		}
		for want := range int32(10) {
			if time.Sleep(time.Minute); started.Load() != want {
				t.Fatalf("%d databases have started, want %d", started.Load(), want)
			}
			spare <- struct{}{}
		}
		synctest.Wait()
	})
}
