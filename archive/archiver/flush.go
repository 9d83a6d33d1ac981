package archiver

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// Flush archives everything that was logged before the call, without waiting for the segment interval, and
// returns when that is done. If nothing else is logged meanwhile, the archive can then be restored to
// exactly the end of the log. If an attempt fails, Flush returns its error and the archiver keeps retrying.
func (a *Archiver) Flush(ctx context.Context, name string) error {
	goal := a.cfg.Log.Last(name).TXID
	for {
		a.mu.Lock()
		d := a.databases[name]
		if d == nil {
			a.mu.Unlock()
			return fmt.Errorf("archive %s: %w", name, ErrUnknown)
		}
		now := time.Now()
		d.plan.expedite(goal, now)
		if d.plan.archived.TXID >= goal {
			a.scheduleLocked(d, now)
			a.mu.Unlock()
			return nil
		}
		ended := make(chan error, 1)
		d.flushWaiters = append(d.flushWaiters, ended)
		d.plan.requestFlush(now)
		a.scheduleLocked(d, now)
		a.mu.Unlock()
		a.wakeUp()
		select {
		case err := <-ended:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			a.mu.Lock()
			defer a.mu.Unlock()
			d.flushWaiters = slices.DeleteFunc(d.flushWaiters, func(c chan error) bool { return c == ended })
			pending := "the upload of the last commits"
			if d.plan.archived.IsZero() {
				pending = "the first upload by this primary, which may copy the whole database,"
			}
			return fmt.Errorf("archive %s: %s has not finished: %w", name, pending, ctx.Err())
		}
	}
}
