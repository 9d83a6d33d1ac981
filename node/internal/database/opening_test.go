package database

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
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
