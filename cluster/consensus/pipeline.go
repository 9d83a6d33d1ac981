package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream/notify"
)

// sparingPipeline leaves out what tells a peer nothing new. Raft sends the commit
// index to each one every few milliseconds, so that it is known soon after it has
// moved, and goes on with that while nothing moves: on a host with little to do those
// messages cost more than all else, and so does waking for each. One goes all the same when
// the peer has not answered a heartbeat, and seldom otherwise: by it a peer that was
// started anew learns the index, and Raft that the connection is gone.
type sparingPipeline struct {
	raft.AppendPipeline
	rest time.Duration // between two messages that say the same
	news *notify.Notifier
	miss *notify.Notifier // a heartbeat was not answered

	answers chan raft.AppendFuture
	closed  context.Context // ended by close
	close   context.CancelFunc

	// Of the one goroutine that sends.
	commit uint64
	sent   time.Time
	missed <-chan struct{} // closed by the next miss after that
	next   <-chan struct{} // closed by the next news; nil before the first message that was left out
	idle   int             // messages in a row that were left out, since the last news
}

// idleFrom is how many messages in a row Raft must have had no use for before it is kept
// waiting: an entry is committed, and known to be, some of them after it was stored.
const idleFrom = 20

// AppendEntriesPipeline implements [raft.Transport].
func (t *patientTransport) AppendEntriesPipeline(id raft.ServerID,
	target raft.ServerAddress) (raft.AppendPipeline, error) {
	if archivevoter.Is(string(id)) {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	return newPipeline(p, 10*t.rest, t.news, t.missOf(id)), nil
}

func newPipeline(p raft.AppendPipeline, rest time.Duration, news, miss *notify.Notifier) *sparingPipeline {
	sparing := &sparingPipeline{AppendPipeline: p, rest: rest, news: news, miss: miss,
		answers: make(chan raft.AppendFuture)}
	sparing.closed, sparing.close = context.WithCancel(context.Background())
	go sparing.answer()
	return sparing
}

// Consumer implements [raft.AppendPipeline].
func (p *sparingPipeline) Consumer() <-chan raft.AppendFuture { return p.answers }

// Close implements [raft.AppendPipeline].
func (p *sparingPipeline) Close() error {
	p.close()
	return p.AppendPipeline.Close()
}

// answer gives Raft the answers, until Close. After one that is no success Raft takes no more. It may
// send on for a moment, and would wait for ever if nobody took the answers to that: this peer
// would get nothing any more, and the node could not stop.
func (p *sparingPipeline) answer() {
	for taken := true; ; {
		select {
		case future := <-p.AppendPipeline.Consumer():
			if !taken {
				continue
			}
			taken = future.Response().Success && future.Response().Term <= future.Request().Term
			select {
			case p.answers <- future:
			case <-p.closed.Done():
				return
			}
		case <-p.closed.Done():
			return
		}
	}
}

// AppendEntries implements [raft.AppendPipeline]. Raft looks at no future but those
// that come back through Consumer, so there is none for what is left out.
func (p *sparingPipeline) AppendEntries(req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if len(req.Entries) == 0 && req.LeaderCommitIndex == p.commit && time.Since(p.sent) < p.rest && !closed(p.missed) {
		p.await()
		return nil, nil
	}
	p.commit, p.sent, p.missed = req.LeaderCommitIndex, time.Now(), p.miss.Next()
	return p.AppendPipeline.AppendEntries(req, resp)
}

func closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// await returns at the next news, or when it is time for a message, if there was no news
// for a while; otherwise at once. Raft does nothing else for this peer meanwhile.
func (p *sparingPipeline) await() {
	if p.next == nil || closed(p.next) {
		p.next, p.idle = p.news.Next(), 0
	}
	if p.idle++; p.idle < idleFrom {
		return
	}
	timer := time.NewTimer(p.rest - time.Since(p.sent))
	defer timer.Stop()
	select {
	case <-p.next:
	case <-p.missed:
	case <-timer.C:
	}
}

// toldLog is a log that tells of what is stored in it.
type toldLog struct {
	raft.LogStore
	news *notify.Notifier
}

// StoreLog implements [raft.LogStore].
func (l toldLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].
func (l toldLog) StoreLogs(entries []*raft.Log) error {
	defer l.news.Notify()
	return l.LogStore.StoreLogs(entries)
}
