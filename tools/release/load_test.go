package main

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

var thinkTime = flag.Duration("servers.think", 100*time.Millisecond, "a user's pause between two notes; raise it on a busy machine")

// notebook names the notes, and records those that an application has confirmed. It is safe for concurrent use.
type notebook struct {
	named atomic.Int32
	mu    sync.Mutex
	notes []string
}

// newName returns a name that is no substring of another.
func (n *notebook) newName() string { return fmt.Sprintf("note%06d", n.named.Add(1)) }

func (n *notebook) add(note string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.notes = append(n.notes, note)
}

func (n *notebook) list() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.notes)
}

// noteText differs from the note's name, which the page for a missing note also shows.
func noteText(note string) string { return "textof" + note }

func (d *deployment) readNote(v *visitor, note string) error {
	_, err := v.find(d.client.path(note), noteText(note))
	return err
}

func (d *deployment) writeAndRead(v *visitor) error {
	note := d.confirmed.newName()
	if err := d.client.write(v, note, noteText(note)); err != nil {
		return err
	}
	d.confirmed.add(note)
	return d.readNote(v, note)
}

// activeUser keeps writing and reading notes through one host.
type activeUser struct {
	host      *host
	visitor   *visitor
	successes atomic.Int32
	failures  []error // owned by work until it returns
}

func (u *activeUser) work(ctx context.Context, d *deployment) {
	for ; ctx.Err() == nil; time.Sleep(*thinkTime) {
		if err := d.writeAndRead(u.visitor); err != nil {
			u.failures = append(u.failures, fmt.Errorf("%s: %w", time.Now().Format(time.StampMilli), err))
		} else {
			u.successes.Add(1)
		}
	}
}

// underLoad logs in a user through each host, and calls disturb while they work. Requests may fail only through the
// hosts in mayFail. Afterwards, the cluster must become healthy, and each user must succeed in the same session.
func (d *deployment) underLoad(event string, mayFail []*host, disturb func()) {
	d.underLoadThrough(d.hosts, event, mayFail, disturb)
}

// underLoadThrough is like underLoad, with users only on the given hosts.
func (d *deployment) underLoadThrough(entrances []*host, event string, mayFail []*host, disturb func()) {
	d.t.Log(time.Now().Format(time.StampMilli), event)
	var users []*activeUser
	for _, h := range entrances {
		u := &activeUser{host: h, visitor: d.newVisitor(h.address + ":80")}
		must(d.t, d.client.logIn(u.visitor))
		users = append(users, u)
	}
	ctx, stop := context.WithCancel(d.t.Context())
	var working sync.WaitGroup
	for _, u := range users {
		working.Go(func() { u.work(ctx, d) })
	}
	defer func() {
		stop()
		working.Wait()
		for _, u := range users {
			report := d.t.Logf
			if len(u.failures) > 0 && !slices.Contains(mayFail, u.host) {
				report = d.t.Errorf
			}
			report("%s: through %s, %d notes succeeded and %d failed %v",
				event, u.host.name, u.successes.Load(), len(u.failures), u.failures[:min(len(u.failures), 2)])
		}
	}()
	d.awaitProgress(users)
	disturb()
	d.awaitHealth()
	d.awaitProgress(users)
}

// awaitProgress waits until each user has started and completed another note.
func (d *deployment) awaitProgress(users []*activeUser) {
	var before []int32
	for _, u := range users {
		before = append(before, u.successes.Load())
	}
	eventually(d.t, func() error {
		for i, u := range users {
			if u.successes.Load() < before[i]+2 { // the first may have started earlier
				return fmt.Errorf("no note succeeds through %s", u.host.name)
			}
		}
		return nil
	})
}
