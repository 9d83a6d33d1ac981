package pull

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// since handles a request for the log records after a position. If q.follow is set, it keeps sending newly
// appended records until it reaches q.until or the client disconnects.
func (s *Server) since(ctx context.Context, l *link, q *sinceRequest) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// New deltas keep arriving. A response that included them would duplicate the live stream, and might never end.
	if last := s.cfg.Log.Last(q.database); q.deltas && !q.follow && q.until.IsZero() && last.Compare(q.after) > 0 {
		q.until = last
	}
	f := &feed{cfg: &s.cfg, l: l, q: q, after: q.after}
	if q.follow {
		if err := l.conn.SetReadDeadline(time.Time{}); err != nil {
			return err
		}
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			cancel(f.readPongs())
		}()
		defer func() {
			// Unblock readPongs, but keep the connection open so that Serve can send an error to the client.
			if l.conn.SetReadDeadline(time.Now()) != nil {
				l.conn.Close()
			}
			<-ended
		}()
	}
	return f.run(ctx)
}

// feed sends log records to one client.
type feed struct {
	cfg *ServerConfig
	l   *link
	q   *sinceRequest

	after   walstream.Position        // position after the last complete transaction sent; initially the requested position
	pinged  time.Time                 // when the last ping was sent
	pending atomic.Pointer[time.Time] // send time of the oldest unanswered ping, or nil
}

func (f *feed) run(ctx context.Context) error {
	for {
		// Register for notification before reading the log, so that no append is missed.
		appended := f.cfg.Log.Notify(f.q.database)
		if err := f.sendDeltas(ctx); err != nil {
			return err
		}
		if deltaNext, err := f.sendRecords(ctx); err != nil {
			return err
		} else if deltaNext {
			continue
		}
		if f.reached() || !f.q.follow {
			return f.l.sendNow(frameEnd, walstream.AppendPosition(nil, f.after))
		}
		if err := f.l.flush(); err != nil {
			return err
		}
		if err := f.wait(ctx, appended); err != nil {
			return err
		}
	}
}

// sendRecords sends the log records that the client has not received yet, up to the end of the log or the
// requested end position. It returns true if it stops earlier, because the next transaction has a delta.
func (f *feed) sendRecords(ctx context.Context) (deltaNext bool, err error) {
	if f.reached() {
		return false, nil
	}
	for b, err := range f.cfg.Log.Records(f.q.database, f.after) {
		if err != nil {
			return false, err
		}
		if ctx.Err() != nil {
			return false, context.Cause(ctx)
		}
		rec, err := walstream.DecodeRecord(b)
		if err != nil {
			return false, fmt.Errorf("read log of %s: %w", f.q.database, err)
		}
		if rec.WAL == MergedPlace() {
			return false, fmt.Errorf("read log of %s: the commits after %v are merged: %w", f.q.database, rec.Pre,
				txlog.ErrTruncated)
		}
		if err := f.l.send(frameRecord, b); err != nil {
			return false, err
		}
		if rec.Last {
			f.after = rec.Post
			if f.reached() || f.cfg.deltaAfter(f.q, f.after) != nil {
				return !f.reached(), nil
			}
		}
		if err := f.ping(time.Now()); err != nil {
			return false, err
		}
	}
	return false, nil
}

// reached reports whether the requested end position has been sent.
func (f *feed) reached() bool {
	return !f.q.until.IsZero() && f.after.Compare(f.q.until) >= 0
}

// wait blocks until the log changes or ctx is done, and pings the client in the meantime.
func (f *feed) wait(ctx context.Context, appended <-chan struct{}) error {
	tick := time.NewTicker(f.cfg.PingInterval)
	defer tick.Stop()
	for {
		select {
		case <-appended:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case now := <-tick.C:
			if err := f.ping(now); err != nil {
				return err
			}
			if err := f.l.flush(); err != nil {
				return err
			}
		}
	}
}

// The ping method sends the client a heartbeat, at most once per PingInterval. It does nothing unless the
// client streams the log continuously.
//
// The client has 2*f.cfg.Stall to respond. After that timeout, ping returns an error in place of the next
// heartbeat.
func (f *feed) ping(now time.Time) error {
	if !f.q.follow || now.Sub(f.pinged) < f.cfg.PingInterval {
		return nil
	}
	if since, timeout := f.pending.Load(), 2*f.cfg.Stall; since != nil && now.Sub(*since) > timeout {
		return fmt.Errorf("%w: no heartbeat for %v", ErrProtocol, timeout)
	}
	f.pinged = now
	f.pending.CompareAndSwap(nil, &now)
	return f.l.send(framePing, nil)
}

// readPongs reads the client's responses to pings. Each response acknowledges all pings sent so far. readPongs
// returns an error when the connection fails or a frame of another type arrives.
func (f *feed) readPongs() error {
	for {
		t, _, err := f.l.readFrame(maxControl)
		if err != nil {
			return err
		}
		if t != framePong {
			return fmt.Errorf("%w: frame of type %d while following", ErrProtocol, t)
		}
		f.pending.Store(nil)
	}
}
