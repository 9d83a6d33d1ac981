package consensus

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// countingPipeline counts the requests that are sent.
type countingPipeline struct {
	raft.AppendPipeline
	sent int
}

func (p *countingPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.sent++
	return nil, nil
}

func (p *countingPipeline) Consumer() <-chan raft.AppendFuture { return nil }
func (p *countingPipeline) Close() error                       { return nil }

// narrowPipeline blocks each request until its response is consumed, imitating Raft's limit on requests in
// flight.
type narrowPipeline struct {
	countingPipeline
	answers chan raft.AppendFuture
}

func (p *narrowPipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

func (p *narrowPipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.answers <- completedFuture{req: req, resp: resp}
	return nil, nil
}

// completedFuture is a request together with its response.
type completedFuture struct {
	raft.AppendFuture
	req  *raft.AppendEntriesRequest
	resp *raft.AppendEntriesResponse
}

func (a completedFuture) Request() *raft.AppendEntriesRequest   { return a.req }
func (a completedFuture) Response() *raft.AppendEntriesResponse { return a.resp }

// TestPipelineAfterARefusal checks that the pipeline keeps accepting requests after the peer has rejected one.
// Raft stops reading responses after a rejection. The pipeline must discard the remaining responses, or they
// would block the next request.
func TestPipelineAfterARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPipeline(&narrowPipeline{answers: make(chan raft.AppendFuture)}, time.Second, new(notify.Notifier), new(notify.Notifier))
		defer p.Close()
		go func() { <-p.Consumer(); <-p.Consumer() }()
		for i, answer := range []raft.AppendEntriesResponse{{Success: true}, {Success: false}, {}, {}, {Success: true}} {
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{Entries: []*raft.Log{{Index: uint64(i)}}}, &answer); err != nil {
				t.Error(err)
			}
		}
	})
}

// The pipeline sends new entries and new commit indexes immediately. It drops most requests that carry nothing
// new.
func TestSparingPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		wire := &countingPipeline{}
		p := newPipeline(wire, 200*time.Millisecond, new(notify.Notifier), new(notify.Notifier))
		defer p.Close()
		send := func(want int, commit uint64, entries ...*raft.Log) {
			t.Helper()
			wire.sent = 0
			if _, err := p.AppendEntries(&raft.AppendEntriesRequest{LeaderCommitIndex: commit, Entries: entries}, nil); err != nil || wire.sent != want {
				t.Errorf("%d messages, %v; want %d", wire.sent, err, want)
			}
		}
		send(1, 5)
		send(0, 5)
		send(1, 6)
		send(1, 6, &raft.Log{Index: 7})
		send(0, 6)
		time.Sleep(200 * time.Millisecond)
		send(1, 6)
		send(0, 6)
		// A request with nothing new is normally dropped, but must be sent after a failed heartbeat. The peer
		// may have restarted and forgotten the commit index.
		p.heartbeatFailed.Notify()
		send(1, 6)
		send(0, 6)
	})
}

// An idle leader uses little CPU time. While the log does not change, dedupPipeline blocks the Raft goroutine
// that replicates to a peer. That goroutine resumes as soon as an entry is stored or a heartbeat fails.
func TestPipelineAtRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rest = 200 * time.Millisecond
		log := notifyingLog{raft.NewInmemStore(), new(notify.Notifier)}
		p := newPipeline(&countingPipeline{}, rest, log.logChanged, new(notify.Notifier))
		defer p.Close()
		last := make(chan time.Time, 10000)
		ctx, stop := context.WithCancel(t.Context())
		var raftLoop sync.WaitGroup
		defer raftLoop.Wait()
		defer stop()
		raftLoop.Go(func() {
			for ctx.Err() == nil {
				if _, err := p.AppendEntries(&raft.AppendEntriesRequest{LeaderCommitIndex: 5}, nil); err != nil {
					t.Error(err)
				}
				last <- time.Now()
				time.Sleep(10 * time.Millisecond)
			}
		})
		time.Sleep(2 * rest)
		for i := range uint64(3) {
			before := len(last)
			time.Sleep(10 * rest)
			if n := len(last) - before; n < 10 || n > 25 {
				t.Errorf("woke %d times while nothing happened for %v", n, 10*rest)
			}
			time.Sleep(33 * time.Millisecond)
			for len(last) > 0 {
				<-last
			}
			if err := log.StoreLog(&raft.Log{Index: i + 1}); err != nil {
				t.Fatal(err)
			}
			stored := time.Now()
			if after := (<-last).Sub(stored); after > 10*time.Millisecond {
				t.Errorf("went on %v after an entry was stored", after)
			}
			time.Sleep(100 * time.Millisecond)
			if n := len(last); n < 9 {
				t.Errorf("asked %d times in the 100 ms after an entry was stored, want every 10 ms", n)
			}
			time.Sleep(2 * rest)
		}
		time.Sleep(33 * time.Millisecond)
		for len(last) > 0 {
			<-last
		}
		missed := time.Now()
		p.heartbeatFailed.Notify()
		if after := (<-last).Sub(missed); after > 0 {
			t.Errorf("went on %v after a heartbeat was missed", after)
		}
	})
}
