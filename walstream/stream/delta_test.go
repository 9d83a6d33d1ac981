package stream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

// pages is a database of 4 KiB pages that are half random.
type pages struct {
	name   string
	images [][]byte
	table  *pagesum.Table
}

func newPages(r *rand.Rand, name string, count uint32) *pages {
	d := &pages{name: name, table: pagesum.New(4096)}
	for no := uint32(1); no <= count; no++ {
		d.images = append(d.images, wiretest.Page(r, 4096))
		d.table.Set(no, pagesum.Page(no, d.images[no-1]))
	}
	return d
}

func (d *pages) read(no uint32, buf []byte) bool { return copy(buf, d.images[no-1]) > 0 }

// change returns a transaction that changes one byte in each of the first n pages. It does not modify d.
func (d *pages) change(txid walstream.TXID, n int) *walstream.Txn {
	update := d.table.Begin(d.table.PageCount(), nil)
	var changed []walstream.Page
	for i, image := range d.images[:n] {
		p := walstream.Page{No: uint32(i + 1), Data: slices.Clone(image)}
		p.Data[100]++
		update.Set(p.No, pagesum.Page(p.No, p.Data))
		changed = append(changed, p)
	}
	return &walstream.Txn{
		Header: walstream.Header{
			Database: d.name, Kind: walstream.KindPages, PageSize: 4096, PageCount: d.table.PageCount(), Time: time.UnixMilli(5).UTC(),
			Pre:  walstream.Position{Epoch: 1, TXID: txid - 1, Checksum: d.table.Checksum()},
			Post: walstream.Position{Epoch: 1, TXID: txid, Checksum: update.Checksum()},
		},
		Pages: func(yield func(walstream.Page, error) bool) {
			for _, p := range changed {
				if !yield(p, nil) {
					return
				}
			}
		},
	}
}

// ship publishes a transaction in both forms, as a primary does.
func ship(t *testing.T, p *Publisher, x *walstream.Txn, previous PageReader) {
	t.Helper()
	record, whole, err := walstream.EncodeOne(x, MaxRecord)
	if whole {
		err = errors.Join(err, p.Publish(&x.Header, record))
	} else {
		err = errors.Join(err, p.Announce(&x.Header))
	}
	if err := errors.Join(err, p.PublishDelta(x, previous)); err != nil {
		t.Fatal(err)
	}
}

// receiver is a subscriber whose selection the test can change.
type receiver struct {
	*Subscriber
	changed notify.Notifier

	mu        sync.Mutex
	selection Selection
	messages  []*Message
}

// receive subscribes to a selection. Without one, it subscribes as voters and all earlier versions do.
func receive(t *testing.T, cfg SubscriberConfig, selection *Selection) *receiver {
	r := new(receiver)
	cfg.Handle = func(_ context.Context, m *Message) error {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.messages = append(r.messages, m)
		return nil
	}
	if selection != nil {
		r.selection = *selection
		cfg.Select = func() (Selection, <-chan struct{}) {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.selection, r.changed.Next()
		}
	}
	r.Subscriber = follow(t, cfg)
	return r
}

func (r *receiver) received() []*Message {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.messages)
}

// expect waits for messages of exactly the given kinds, and returns them.
func (r *receiver) expect(t *testing.T, want ...MessageKind) []*Message {
	t.Helper()
	testenv.Eventually(t, fmt.Sprint("messages of kinds ", want), func() bool { return len(r.received()) >= len(want) })
	got := r.received()
	if !slices.EqualFunc(got, want, func(m *Message, k MessageKind) bool { return m.Kind == k }) || r.refused.Load() > 0 {
		t.Fatalf("received %+v and refused %d, want kinds %v", got, r.refused.Load(), want)
	}
	return got
}

// onEachServer runs a test on the embedded server, and on an external one with the documented permissions.
func onEachServer(t *testing.T, test func(*testing.T, *Publisher, SubscriberConfig)) {
	t.Run("embedded", func(t *testing.T) {
		b, port := broker(t, BrokerConfig{})
		test(t, publisher(t, b), SubscriberConfig{Dial: port.Dial})
	})
	t.Run("external", func(t *testing.T) {
		allow := &server.SubjectPermission{Allow: []string{"lsnode." + cluster + ".*"}}
		s := natsWith(t, server.Options{Users: []*server.User{
			{Username: "u", Password: "p", Permissions: &server.Permissions{Publish: allow, Subscribe: allow}},
		}})
		url := urlWithUser(s, "u", "p")
		test(t, externalWithDeltas(t, url, func() bool { return true }), SubscriberConfig{URL: url, Sealer: sealer(t, cluster, 1)})
	})
}

func externalWithDeltas(t *testing.T, url string, deltas func() bool) *Publisher {
	p, err := ConnectPublisher(ExternalConfig{URL: url, Cluster: cluster, Sealer: sealer(t, cluster, 1), Deltas: deltas})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	return p
}

func TestEachFollowerReceivesItsForm(t *testing.T) {
	onEachServer(t, func(t *testing.T, p *Publisher, cfg SubscriberConfig) {
		r := wiretest.Seeded(t)
		d := newPages(r, "a.b", 1025)
		voter := receive(t, cfg, nil)
		replica := receive(t, cfg, &Selection{Databases: []string{"a.b"}, All: true, Deltas: true})
		epoch := &walstream.Txn{Pages: walstream.NoPages, Header: walstream.Header{
			Database: "a.b", Kind: walstream.KindEpoch, Pre: wiretest.At(1, 6), Post: wiretest.At(2, 6),
		}}
		small, medium := d.change(2, 3), d.change(3, 300)
		ship(t, p, small, d.read)
		ship(t, p, medium, d.read)                                               // too large for a message, except as a delta
		ship(t, p, d.change(4, 1025), d.read)                                    // too large for a delta
		ship(t, p, d.change(5, 300), func(uint32, []byte) bool { return false }) // the delta is too large for a message
		ship(t, p, epoch, d.read)
		voter.expect(t, Whole, Announced, Announced, Announced, Whole)
		got := replica.expect(t, Delta, Delta, Announced, Announced, Whole)
		for i, want := range []*walstream.Txn{small, medium} {
			x, err := got[i].Rebuild(d.table, d.read)
			if err != nil || !slices.EqualFunc(wiretest.Records(t, x), wiretest.Records(t, want), bytes.Equal) {
				t.Errorf("transaction %d was not rebuilt: %v", i, err)
			}
		}
		if size := got[0].Size(); size == 0 || size > 150 {
			t.Errorf("three changed bytes took %d bytes", size)
		}
	})
}

func TestSelectionLimitsAndFollowsChanges(t *testing.T) {
	onEachServer(t, func(t *testing.T, p *Publisher, cfg SubscriberConfig) {
		r := wiretest.Seeded(t)
		eu, us := newPages(r, "eu", 1), newPages(r, "us", 1)
		replica := receive(t, cfg, &Selection{Databases: []string{"eu"}})
		ship(t, p, us.change(2, 1), us.read)
		ship(t, p, eu.change(2, 1), eu.read)
		if m := replica.expect(t, Whole)[0]; m.Header.Database != "eu" {
			t.Fatalf("received database %s", m.Header.Database)
		}
		replica.mu.Lock()
		replica.selection = Selection{Databases: []string{"us"}, Deltas: true}
		replica.mu.Unlock()
		replica.changed.Notify()
		txid := walstream.TXID(2)
		// The old subscription ends just after the new one starts. Wait for a delta that no message of eu precedes.
		testenv.Eventually(t, "only deltas of us", func() bool {
			txid++
			ship(t, p, eu.change(txid, 1), eu.read)
			ship(t, p, us.change(txid, 1), us.read)
			got := replica.received()
			return len(got) > 3 && !slices.ContainsFunc(got[len(got)-3:], func(m *Message) bool {
				return m.Kind != Delta || m.Header.Database != "us"
			})
		})
	})
}

func TestNoWorkWithoutADeltaSubscriber(t *testing.T) {
	b, port := broker(t, BrokerConfig{})
	receive(t, SubscriberConfig{Dial: port.Dial}, nil)
	receive(t, SubscriberConfig{Dial: port.Dial}, &Selection{Databases: []string{"other"}, Deltas: true})
	x := newPages(wiretest.Seeded(t), "db", 1).change(2, 1)
	x.Pages = func(func(walstream.Page, error) bool) { t.Error("the pages were read") }
	for _, p := range []*Publisher{publisher(t, b), externalWithDeltas(t, natsServer(t, -1).ClientURL(), nil)} {
		if err := p.PublishDelta(x, nil); err != nil {
			t.Error(err)
		}
	}
}

func TestSelectedSubscriberDropsInsteadOfGrowing(t *testing.T) {
	b, port := broker(t, BrokerConfig{})
	resume := make(chan struct{})
	defer close(resume)
	s := follow(t, SubscriberConfig{
		Dial: port.Dial, Pending: 8 << 10, Handle: func(context.Context, *Message) error { <-resume; return nil },
		Select: func() (Selection, <-chan struct{}) { return Selection{Databases: []string{"db"}}, nil },
	})
	p, d := publisher(t, b), newPages(wiretest.Seeded(t), "db", 1)
	for txid := range walstream.TXID(10) {
		ship(t, p, d.change(txid+2, 1), d.read)
	}
	testenv.Eventually(t, "dropped messages", func() bool { return s.dropped.Load() >= 7 })
}

func TestSelectedSubscriberEnds(t *testing.T) {
	errHandler := errors.New("the handler failed")
	for _, want := range []error{errHandler, ErrLost} {
		b, port := broker(t, BrokerConfig{})
		p, d := publisher(t, b), newPages(wiretest.Seeded(t), "db", 1)
		s, err := NewSubscriber(SubscriberConfig{
			Cluster: cluster, Dial: port.Dial, Handle: func(context.Context, *Message) error { return errHandler },
			Select: func() (Selection, <-chan struct{}) { return Selection{All: true, Deltas: true}, nil },
			Ready: func() {
				if want == ErrLost {
					b.Close()
				} else {
					ship(t, p, d.change(2, 1), d.read)
				}
			},
		})
		if err == nil {
			err = s.Run(wiretest.TimeoutContext(t))
		}
		if !errors.Is(err, want) {
			t.Errorf("Run returned %v, want %v", err, want)
		}
	}
}

// On an external server, the subscription of an earlier version matches the subjects of deltas too.
func TestExternalDeltasStopForAnOldNode(t *testing.T) {
	url := natsServer(t, -1).ClientURL()
	var allowed atomic.Bool
	p, d := externalWithDeltas(t, url, allowed.Load), newPages(wiretest.Seeded(t), "db", 1)
	replica := receive(t, SubscriberConfig{URL: url, Sealer: sealer(t, cluster, 1)}, &Selection{Databases: []string{"db"}, Deltas: true})
	for i, allow := range []bool{true, false, true} {
		allowed.Store(allow)
		ship(t, p, d.change(walstream.TXID(i+2), 1), d.read)
	}
	if got := replica.expect(t, Delta, Delta); got[1].Header.Post.TXID != 4 {
		t.Errorf("transaction %d was sent as a delta", got[1].Header.Post.TXID)
	}
}
