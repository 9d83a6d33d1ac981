package changelog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication/fate"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/walstream"
)

// Event is a change log event as delivered to a reader.
type Event struct {
	ID   string // pass to Follow, on any node, to resume after this event
	Type string // empty for a heartbeat, which carries only the current ID
	Data []byte // JSON; valid until the next event
	// Narrowed marks a row of a snapshot that lacks all columns that [Filter.MayOmit] names, except in its key. The
	// reader has already received a whole row with the same table, columns and key columns, so it need not decode this one.
	Narrowed bool
}

// Start is the starting point for [Feed.Follow] that requests a snapshot of all rows before the changes.
const Start = "start"

// heartbeat is the interval between heartbeat events.
const heartbeat = 10 * time.Second

// Follow streams change events to the send callback. If tables is not empty, only those tables are reported.
//
// The since argument says where to start:
//   - an event ID: after that event
//   - a bookmark, which identifies a commit: after that commit
//   - [Start], to get all existing rows first
//   - "", to get only new events
//
// If the requested events are no longer available, Follow behaves as for Start. In both cases, a [Begin] event precedes
// the existing rows.
//
// Follow runs until ctx is canceled or an error occurs, including an error from the callback.
func (f *Feed) Follow(ctx context.Context, since string, tables []string, send func(Event) error) error {
	return f.FollowFilter(ctx, since, Filter{Tables: tables}, send)
}

// FollowFilter is like [Feed.Follow], with a [Filter] in place of the list of tables.
func (f *Feed) FollowFilter(ctx context.Context, since string, filter Filter, send func(Event) error) error {
	r := &reader{feed: f, filter: filter, send: send}
	select {
	case <-f.ready:
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(waitTimeout):
		return fmt.Errorf("%w: %s", ErrNoLog, cmp.Or(f.State().Err, "waiting for the database"))
	}
	r.moveToEnd()
	defer func() { r.at.close() }()
	r.connected, _ = f.cfg.Database.Final()
	f.readers.Add(1)
	notify.Signal(f.readerArrived)
	defer f.readers.Add(-1)
	switch since {
	case "":
		// The primary does not track which commits are durable while there are no readers, so consult its log too.
		latest := f.cfg.Log.Last(f.cfg.Name)
		if r.connected.Compare(latest) > 0 {
			latest = r.connected
		}
		if err := r.skipTo(ctx, latest); err != nil {
			return err
		}
	case Start:
		if err := r.startSnapshot("a snapshot of all rows was requested"); err != nil {
			return err
		}
	default:
		from, err := parseID(since)
		if err != nil {
			return fmt.Errorf("%w: %w", ErrSince, err)
		}
		if err := r.resume(ctx, from); err != nil {
			return err
		}
	}
	if err := r.send(Event{ID: r.id.String()}); err != nil {
		return err
	}
	return r.run(ctx)
}

// ErrNoLog means that a database's change log is not available. Follow returns it if the change log does not
// open in time. HasTable and Columns return it if they cannot read the schema at the moment.
var ErrNoLog = errors.New("the change log is not available yet")

// ErrSince is returned by Follow when its since argument cannot be parsed.
var ErrSince = errors.New("expected a change ID, a bookmark, or " + Start)

// HasReaders reports whether any call to Follow is reading the change log. A call that is still waiting for the
// change log to open does not count.
func (f *Feed) HasReaders() bool { return f.readers.Load() > 0 }

// position returns the database position at the end of the change log.
func (l *store) position() walstream.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.published
}

// reader holds the state of one call to Follow.
type reader struct {
	feed   *Feed
	filter Filter
	// The last commit that was known to be durable on a quorum when this client connected.
	connected walstream.Position
	send      func(Event) error
	at        cursor
	// id records how far the change log has been read, in the form of an event ID. It advances even past
	// transactions that the client has filtered out.
	id   id
	head head // header of the current transaction
	// skip is the number of events to skip at the start of the next transaction, because the consumer was
	// already past them when it reconnected.
	skip int
	// sent counts the current transaction's events that were sent to the client, or skipped because the client
	// resumed after them. The client gets an end-of-transaction event only if this count is above zero.
	sent  int
	event int           // number of the last event read in the current transaction
	chunk snapshotChunk // the latest chunk of a snapshot in progress
}

// waitTimeout is how long a reader waits for the change log to open, or to advance toward a requested
// position.
const waitTimeout = 10 * time.Second

// moveToEnd positions the reader at the end of the change log.
func (r *reader) moveToEnd() {
	l := r.feed.store
	r.at.close()
	l.mu.Lock()
	defer l.mu.Unlock()
	r.at, r.id = l.endLocked(), id{at: l.published}
}

// skipTo positions a reader that wants only new events. The change log may lag behind the database, so it
// waits until the transactions up to target are recorded, and skips them. A reset or trimmed history
// among them does not concern the reader, which has no position yet.
//
// With Filter.FailStalled, the reader starts at the end of a change log that does not advance.
func (r *reader) skipTo(ctx context.Context, target walstream.Position) error {
	for r.id.at.Compare(target) < 0 {
		grown := r.feed.store.grown()
		kind, data, err := r.at.next()
		switch {
		case errors.Is(err, errBehind):
			r.moveToEnd()
		case err == io.EOF:
			_, stalled := r.feed.Stalled()
			if stalled != nil && r.filter.FailStalled {
				return nil // The reader gets the error as an event.
			}
			if advanced, err := r.awaitGrowth(ctx, grown); err != nil || !advanced && r.filter.FailStalled {
				return err
			}
		case err != nil:
			return err
		case kind == entryPart:
		case kind == entryEnd:
			r.id.at = r.head.Post
		case json.Unmarshal(data, &r.head) != nil:
			return errCorrupt
		case kind != entryHead:
			r.id.at = r.head.Post
		case r.head.Post.Compare(target) > 0:
			r.at.off -= entryHeaderSize + int64(len(data)) // This transaction is new, so read it again.
			return nil
		}
	}
	return nil
}

// awaitGrowth waits up to waitTimeout for grown to be closed, and reports whether it was.
func (r *reader) awaitGrowth(ctx context.Context, grown <-chan struct{}) (bool, error) {
	select {
	case <-grown:
		return true, nil
	case <-time.After(waitTimeout):
		return false, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// resume positions the reader after the given event. If the change log cannot continue from there, resume
// starts a snapshot, which sends the reader all rows. If this node merely lacks the event so far, resume fails
// instead, because its rows are older than the reader's.
func (r *reader) resume(ctx context.Context, from id) error {
	l, asked := r.feed.store, time.Now()
	awaited := func() bool {
		return from.at.Compare(l.position()) > 0 && r.feed.cfg.Database.Fate(from.at, asked) != fate.Lost
	}
	// The requested position can be that of a recent commit that the change log has not recorded yet. Wait for
	// that commit as long as the change log keeps advancing.
	for grown := l.grown(); awaited(); grown = l.grown() {
		// A stalled change log lacks the position only for now, so the consumer must not discard its data.
		if _, err := r.feed.Stalled(); err != nil {
			return err
		}
		if advanced, err := r.awaitGrowth(ctx, grown); err != nil {
			return err
		} else if !advanced {
			break
		}
	}
	behind := awaited()
	at, err := l.find(from, r.feed.logged)
	if errors.Is(err, errBehind) || errors.Is(err, errUnknownPosition) {
		if behind {
			return fmt.Errorf("%w on this node, which has not received that commit yet; retry, or use another node", ErrStalled)
		}
		return r.startSnapshot(err.Error())
	}
	if err != nil {
		return err
	}
	from.mergedEvent = 0
	r.at, r.id, r.skip = at, from, from.event
	return nil
}

// logged reports whether the transaction log contains pos, with the same checksum.
func (f *Feed) logged(pos walstream.Position) bool {
	floor, ok := f.cfg.Log.Floor(f.cfg.Name, pos)
	return ok && floor == pos
}

// startSnapshot prepares to send the client all existing rows of the database. It skips to the end of the
// change log and sends a Begin event with the given reason. [reader.run] then sends the rows.
func (r *reader) startSnapshot(reason string) error {
	r.moveToEnd()
	r.id.scan = &scanPos{}
	r.skip, r.sent, r.event = 0, 0, 0
	data, err := json.Marshal(map[string]string{"reason": reason})
	if err != nil {
		return err
	}
	return r.send(Event{ID: r.id.String(), Type: Begin, Data: data})
}

// run sends the events already in the change log, and then new events as they arrive. While it is sending the
// existing rows of tables (a snapshot), it alternates between changes and chunks of rows.
func (r *reader) run(ctx context.Context) error {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for {
		grown := r.feed.store.grown()
		if err := r.drain(ctx, r.feed.store.end()); err != nil {
			return err
		}
		if err := r.warnUnknown(); err != nil {
			return err
		}
		if _, err := r.feed.Stalled(); err != nil && r.filter.FailStalled {
			return err
		}
		if r.id.scan != nil {
			if err := r.sendChunk(ctx); err != nil {
				return err
			}
			continue
		}
		if err := r.idle(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-grown:
		case <-tick.C:
			if err := r.send(Event{ID: r.id.String()}); err != nil {
				return err
			}
		}
	}
}

// idle calls Filter.Idle, if it is set.
func (r *reader) idle() error {
	if r.filter.Idle == nil {
		return nil
	}
	return r.filter.Idle()
}

// drain reads the change log up to the given cursor and sends the resulting events.
func (r *reader) drain(ctx context.Context, end cursor) error {
	for r.at.before(end) {
		if err := ctx.Err(); err != nil {
			return err
		}
		kind, data, err := r.at.next()
		if err == io.EOF {
			return nil
		}
		if errors.Is(err, errBehind) {
			return r.startSnapshot("this reader fell behind the retained part of the change log")
		}
		if err == nil {
			err = r.handleEntry(kind, data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// handleEntry processes one change log entry and sends the resulting events.
func (r *reader) handleEntry(kind byte, data []byte) error {
	switch kind {
	case entryPart:
		return r.sendPart(data)
	case entryEnd:
		sent := r.sent > 0
		r.id.at, r.id.event, r.id.mergedEvent, r.skip, r.sent, r.event = r.head.Post, 0, 0, 0, 0, 0
		if !sent {
			return nil
		}
		return r.send(Event{ID: r.id.String(), Type: Transaction, Data: data})
	}
	var h head
	if err := json.Unmarshal(data, &h); err != nil {
		return errCorrupt
	}
	if kind == entryReset {
		return r.startSnapshot(h.Reason)
	}
	r.head, r.id.at = h, h.Post
	r.id.scan = r.id.scan.after(h)
	if h.Merged {
		r.id.at = h.Pre
	}
	return nil
}

// sendPart sends the events that the reader needs from one entryPart, a change log entry that holds one event
// per line.
func (r *reader) sendPart(data []byte) error {
	var table []string // see writer.writeLine
	// Consecutive events usually name the same table. Remember the last JSON-encoded name, to avoid decoding it
	// again.
	var decoded []byte
	for line := range bytes.Lines(data) {
		r.event++
		if r.event <= r.skip {
			// Skip this event, because the client got past it before reconnecting. Still count it as sent.
			// Otherwise the transaction could look empty, and the client would never get its end-of-transaction
			// event.
			r.sent++
			continue
		}
		kind, rest, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"))
		names, event, ok := bytes.Cut(rest, []byte("\t"))
		if !ok || (decoded == nil || !bytes.Equal(names, decoded)) && (json.Unmarshal(names, &table) != nil || len(table) < 2) {
			return errCorrupt
		}
		decoded = names
		if err := r.checkCopies(table[0], table[1], table[2:], event); err != nil {
			return err
		}
		var schema []byte
		if string(kind) == Schema {
			schema = event
		}
		event, err := r.route(string(kind), table[0], table[1], event)
		if err == nil {
			err = r.checkMangled(table[0], table[1], schema)
		}
		if errors.Is(err, errRestart) {
			// The current event forces the client to start over with all rows. Do not send the event itself. A
			// client that disconnected right after receiving it would resume from its ID, and would never start
			// over.
			return r.startSnapshot(fmt.Sprintf("%s was altered while rows were being read", table[0]))
		} else if err != nil {
			return err
		} else if event == nil {
			continue
		}
		if r.id.event = r.event; r.head.Merged {
			r.id.event, r.id.mergedEvent = 0, r.event
		}
		r.sent++
		if err := r.send(Event{ID: r.id.String(), Type: string(kind), Data: event}); err != nil {
			return err
		}
	}
	return nil
}
