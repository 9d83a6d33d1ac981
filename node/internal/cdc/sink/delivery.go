package sink

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
)

const (
	// softBytes is how much is sent at once, with the event that goes beyond it.
	softBytes = 256 << 10
	// mostPlace is the longest ID that the cluster keeps.
	mostPlace = 1024
	// longest is the longest wait between attempts, mostAsked the longest that a receiver can ask for.
	longest   = 5 * time.Minute
	mostAsked = 24 * time.Hour
)

// place is how far a receiver is.
type place struct {
	id       string // of the last event that was taken; "": none; [feed.Start]: the receiver needs all rows
	begins   int    // how often it was told to begin
	complete bool   // it has all rows, and is yet to be told so
}

// String writes a place as the cluster keeps it.
func (p place) String() string {
	switch {
	case p.complete:
		return p.id + "/" + strconv.Itoa(p.begins) + "/" + changelog.Complete
	case p.begins > 0:
		return p.id + "/" + strconv.Itoa(p.begins)
	}
	return p.id
}

func parsePlace(s string) place {
	s, complete := strings.CutSuffix(s, "/"+changelog.Complete)
	id, begins, _ := strings.Cut(s, "/")
	n, _ := strconv.Atoi(begins) // none: 0
	return place{id, n, complete}
}

// delivery takes the changes of one database to one receiver.
type delivery struct {
	to       *target
	database string
	sender   *Sender
	stop     context.CancelFunc

	mu    sync.Mutex
	place place     // guarded by mu
	err   error     // why it stands still; guarded by mu
	since time.Time // since when; guarded by mu
}

// run sends until ctx ends.
func (d *delivery) run(ctx context.Context) {
	defer func() {
		if errors.Is(context.Cause(ctx), errGone) {
			d.tell(errGone)
		}
	}()
	for failed := 0; ctx.Err() == nil; failed++ {
		began := time.Now()
		err := d.follow(ctx, d.at())
		if ctx.Err() != nil {
			return
		}
		if time.Since(began) > longest {
			failed = 0
		}
		d.tell(err)
		d.rest(ctx, failed, err)
	}
}

// follow sends what comes after a place.
func (d *delivery) follow(ctx context.Context, at place) error {
	take := d.taker(ctx, at.begins)
	if at.complete {
		if err := take(changelog.Completed(at.id)); err != nil {
			return err
		}
	}
	if at.id == "" && d.to.start {
		at.id = changelog.Start
	}
	return d.sender.cfg.Node.Follow(ctx, d.database, at.id, d.to.tables, take)
}

// taker returns what takes events from the list: a transaction at once, or a part of a large one. So what is sent again
// after a failover is the same, and not only its parts.
//
// While all rows are read, the cluster has to know three things before the receiver does:
//   - that the receiver needs all rows. It forgets all that it had, so no other node may go on with changes.
//   - that a table has begun. Changes of later tables are left out, so a row that is deleted meanwhile could stay with
//     the receiver for ever.
//   - that all rows were sent. Changes have other IDs from then on, so a node that went on reading would send them
//     again as if they were new.
func (d *delivery) taker(ctx context.Context, begins int) func(changelog.Event) error {
	var held []message
	size, names := 0, namer{database: d.database, begins: begins}
	flush := func() error {
		messages := held
		held, size = nil, 0
		return d.deliver(ctx, messages)
	}
	return func(e changelog.Event) (err error) {
		key := names.name(e)
		switch e.Type {
		case changelog.Begin:
			err = d.keep(ctx, place{id: changelog.Start, begins: names.begins - 1})
		case changelog.Complete:
			if err = flush(); err == nil {
				err = d.keep(ctx, place{e.ID, names.begins, true})
			}
		}
		if err != nil {
			return err
		}
		if e.Type != "" {
			held = append(held, message{d.database, key, e.ID, e.Type, bytes.Clone(e.Data)})
			size += len(e.Data)
		}
		if e.Type == changelog.Change && len(held) < d.to.atOnce && size < softBytes {
			return nil
		}
		if err := flush(); err != nil {
			return err
		}
		d.tell(nil)
		at := place{id: e.ID, begins: names.begins}
		if e.Type == changelog.Begin || e.Type == changelog.Schema {
			return d.keep(ctx, at)
		}
		d.reach(at)
		return nil
	}
}

// keep returns once the cluster knows a place.
func (d *delivery) keep(ctx context.Context, at place) error {
	if len(at.String()) > mostPlace {
		return errors.New("a table's name is too long to keep how far its rows were sent: leave it out, by naming the others with table=NAME behind the URL")
	}
	d.reach(at)
	for failed := 0; d.sender.cfg.Node.Place(Pair{d.to.Name, d.database}) != at.String(); failed++ {
		if err := d.sender.note(ctx); err != nil {
			d.rest(ctx, failed, err)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// deliver returns nil once the receiver has taken messages, however long that takes.
func (d *delivery) deliver(ctx context.Context, messages []message) error {
	if len(messages) == 0 {
		return nil
	}
	for failed := 0; ; failed++ {
		err := d.to.carry(ctx, messages)
		if errors.Is(err, errGone) {
			d.to.end(errGone)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			return nil
		}
		d.tell(err)
		d.rest(ctx, failed, err)
	}
}

// rest waits after an attempt that has failed, and others before it.
func (d *delivery) rest(ctx context.Context, failed int, err error) {
	backoff.Wait(ctx, pause(d.sender.cfg.Wait, failed, err))
}

// pause returns how long to wait: longer each time, and as long as the receiver asks for.
func pause(first time.Duration, failed int, err error) time.Duration {
	wait := min(first<<min(failed, 20), longest)
	wait += rand.N(wait/5 + 1) // receivers that were away are not asked by all at once
	if later := (*laterError)(nil); errors.As(err, &later) {
		wait = max(wait, min(later.after, mostAsked))
	}
	return wait
}

// at returns how far the receiver is.
func (d *delivery) at() place {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.place
}

func (d *delivery) reach(at place) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.place = at
}

// tell takes how the last attempt went.
func (d *delivery) tell(err error) {
	d.mu.Lock()
	was := d.err
	if d.err = err; was == nil {
		d.since = time.Now()
	}
	d.mu.Unlock()
	log := d.sender.cfg.Logger.With("receiver", d.to.Name, "database", d.database)
	switch {
	case was == nil && err != nil:
		log.Warn("changed rows can't be sent, and wait", "error", err)
	case was != nil && err == nil:
		log.Info("changed rows are sent again")
	}
}
