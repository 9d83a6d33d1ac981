package changelog

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/nudge"
	"github.com/lsnode/lsnode/walstream/rows"
)

// Event is one that a reader is told.
type Event struct {
	ID   string // by which it is asked to go on after this event, on any node
	Type string // "": nothing has happened, and the ID is newer
	Data []byte // JSON; valid until the next event
}

// Start asks for all rows first.
const Start = "start"

// heartbeat is how often a reader hears something.
const heartbeat = 10 * time.Second

// Follow calls send with every event after since: the ID of an event or a bookmark, [Start], or nothing for what comes
// next. tables are those that are wanted; none: all. Where the list doesn't say what followed, the reader is told
// [Begin], and gets all rows.
//
// It ends with ctx, with an error of send's, or with one that says what is wrong with since.
func (f *Feed) Follow(ctx context.Context, since string, tables []string, send func(Event) error) error {
	r := &reader{feed: f, tables: tables, send: send}
	select {
	case <-f.began:
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(patience):
		return fmt.Errorf("%w: %s", ErrNoList, cmp.Or(f.State().Err, "it waits for the database"))
	}
	f.readers.Add(1)
	nudge.Send(f.came)
	defer f.readers.Add(-1)
	defer func() { r.at.close() }()
	r.at = f.list.end()
	switch since {
	case "":
		r.id.at = f.list.position()
		r.after, _ = f.cfg.Database.Final() // the list may be behind
	case Start:
		if err := r.begin("all rows were asked for"); err != nil {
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

// ErrNoList says that there is no list of changes yet.
var ErrNoList = errors.New("there is no list of changes yet")

// ErrSince says that what was asked for is no place in a list.
var ErrSince = errors.New("want the ID of a change, a bookmark, or " + Start)

// Read tells whether anybody follows.
func (f *Feed) Read() bool { return f.readers.Load() > 0 }

// position returns where the list stands.
func (l *list) position() walstream.Position {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stands
}

// reader is one that follows. One goroutine uses it.
type reader struct {
	feed   *Feed
	tables []string
	send   func(Event) error
	at     cursor
	id     id                 // of the newest event, or where the reader began
	after  walstream.Position // what ended before it was over when the reader came
	over   bool               // the present transaction was
	head   head               // of that
	skip   int                // events of the next transaction that it had before
	sent   int                // events of the present one
	event  int                // the number of the last one
}

// patience is how long a position is awaited that the list has not reached.
const patience = 10 * time.Second

// resume goes to where a reader was.
func (r *reader) resume(ctx context.Context, from id) error {
	l := r.feed.list
	for grown := l.grown(); from.at.Compare(l.position()) > 0; grown = l.grown() { // as right after a commit
		select {
		case <-grown:
			continue
		case <-time.After(patience):
		case <-ctx.Done():
			return ctx.Err()
		}
		break
	}
	at, err := l.find(from.at, from.event > 0)
	if err == nil && from.event == 0 && from.at.Compare(l.position()) > 0 && !same(from.at, l.position()) {
		err = errInside
	}
	if errors.Is(err, errBehind) || errors.Is(err, errInside) {
		return r.begin(err.Error())
	}
	if err != nil {
		return err
	}
	from.later = 0
	r.at, r.id, r.skip = at, from, from.event
	return nil
}

// begin has all rows read, for a reason that the reader is told.
func (r *reader) begin(reason string) error {
	r.at.close()
	r.at = r.feed.list.end()
	r.id = id{at: r.feed.list.position(), place: &place{}}
	r.skip, r.sent, r.event = 0, 0, 0
	data, err := json.Marshal(map[string]string{"reason": reason})
	if err != nil {
		return err
	}
	return r.send(Event{ID: r.id.String(), Type: Begin, Data: data})
}

// run sends what there is, and what comes.
func (r *reader) run(ctx context.Context) error {
	tick := time.NewTicker(heartbeat)
	defer tick.Stop()
	for {
		grown := r.feed.list.grown()
		if err := r.drain(ctx, r.feed.list.end()); err != nil {
			return err
		}
		if r.id.place != nil {
			if err := r.read(ctx); err != nil {
				return err
			}
			continue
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

// drain sends what the list has up to a place.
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
			err = r.begin("this reader was so slow that the list of changes begins later by now")
		}
		if err == nil {
			err = r.take(kind, data)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// take sends an entry of the list.
func (r *reader) take(kind byte, data []byte) error {
	switch kind {
	case entryPart:
		return r.part(data)
	case entryEnd:
		sent := r.sent > 0
		r.id.at, r.id.event, r.id.later, r.skip, r.sent, r.event = r.head.Post, 0, 0, 0, 0, 0
		if !sent {
			return nil
		}
		return r.send(Event{ID: r.id.String(), Type: Transaction, Data: data})
	}
	var h head
	if err := json.Unmarshal(data, &h); err != nil {
		return errListDamaged
	}
	if kind == entryAnew {
		return r.begin(h.Reason)
	}
	r.head, r.id.at, r.over = h, h.Post, h.Post.Compare(r.after) <= 0
	if h.Merged {
		r.id.at = h.Pre
	}
	return nil
}

// part sends events, each in a line.
func (r *reader) part(data []byte) error {
	if r.over {
		return nil
	}
	for line := range bytes.Lines(data) {
		r.event++
		if r.event <= r.skip {
			r.sent++ // the end of the transaction is news
			continue
		}
		kind, rest, _ := bytes.Cut(bytes.TrimSuffix(line, []byte("\n")), []byte("\t"))
		names, event, ok := bytes.Cut(rest, []byte("\t"))
		var table [2]string
		if err := json.Unmarshal(names, &table); err != nil || !ok {
			return errListDamaged
		}
		if !r.wants(table[0]) && (table[1] == "" || !r.wants(table[1])) {
			continue
		}
		if p := r.id.place; p != nil && table[1] == "" && rows.Fold(table[0]) > p.table {
			continue // it is read later, as it is then
		}
		// without the event: who is cut off after it would go on reading
		if r.id.place != nil && (table[1] != "" || string(kind) == Renumbered) {
			return r.begin(fmt.Sprintf("%s was altered while its rows were read", table[0]))
		}
		if r.id.event = r.event; r.head.Merged {
			r.id.event, r.id.later = 0, r.event
		}
		r.sent++
		if err := r.send(Event{ID: r.id.String(), Type: string(kind), Data: event}); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) wants(table string) bool {
	return len(r.tables) == 0 || slices.ContainsFunc(r.tables,
		func(name string) bool { return strings.EqualFold(name, table) })
}
