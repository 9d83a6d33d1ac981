package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream/notify"
)

// dedupPipeline suppresses AppendEntries requests that carry nothing new. Raft sends the commit index to
// every peer every few milliseconds, even if it has not changed. On an idle host these messages and their
// wakeups dominate the cost.
//
// A redundant request is still sent after a missed heartbeat, and otherwise once per resendInterval. That
// lets a restarted peer learn the commit index and lets Raft detect a broken connection.
type dedupPipeline struct {
	raft.AppendPipeline
	resendInterval  time.Duration // minimum time between identical requests
	logChanged      *notify.Notifier
	heartbeatFailed *notify.Notifier // notified when a heartbeat fails

	responses chan raft.AppendFuture
	closed    context.Context // canceled by Close
	close     context.CancelFunc

	// The remaining fields are used only by the sending goroutine.
	commit uint64
	sent   time.Time
	missed <-chan struct{} // closed when a heartbeat fails after the last request was sent
	next   <-chan struct{} // closed by the next log change; nil until a request is suppressed
	idle   int             // requests suppressed since the last log change
}

// idleThreshold is the number of suppressed requests, since the last log change, after which the pipeline
// blocks Raft's replication goroutine to save wakeups. It is not zero because the commit index advances
// shortly after an entry is stored, and a blocked goroutine would send the new index late.
const idleThreshold = 20

// AppendEntriesPipeline implements [raft.Transport].
func (t *peerTransport) AppendEntriesPipeline(id raft.ServerID,
	target raft.ServerAddress) (raft.AppendPipeline, error) {
	if archivevoter.Is(string(id)) {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	return newPipeline(p, 10*t.idleInterval, t.logChanged, t.missNotifier(id)), nil
}

func newPipeline(p raft.AppendPipeline, resendInterval time.Duration, logChanged, miss *notify.Notifier) *dedupPipeline {
	dedup := &dedupPipeline{AppendPipeline: p, resendInterval: resendInterval, logChanged: logChanged, heartbeatFailed: miss,
		responses: make(chan raft.AppendFuture)}
	dedup.closed, dedup.close = context.WithCancel(context.Background())
	go dedup.forwardResponses()
	return dedup
}

// Consumer implements [raft.AppendPipeline].
func (p *dedupPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements [raft.AppendPipeline].
func (p *dedupPipeline) Close() error {
	p.close()
	return p.AppendPipeline.Close()
}

// forwardResponses passes responses to Raft until Close. After the first unsuccessful response it discards
// the rest, because Raft stops reading then but may keep sending briefly. Unread responses would block Raft's
// sender forever: the peer would receive nothing more, and the node could not shut down.
func (p *dedupPipeline) forwardResponses() {
	for consuming := true; ; {
		select {
		case future := <-p.AppendPipeline.Consumer():
			if !consuming {
				continue
			}
			consuming = future.Response().Success && future.Response().Term <= future.Request().Term
			select {
			case p.responses <- future:
			case <-p.closed.Done():
				return
			}
		case <-p.closed.Done():
			return
		}
	}
}

// AppendEntries implements [raft.AppendPipeline]. It returns a nil future for a suppressed request, which
// is safe because Raft only uses the futures that it receives from Consumer.
func (p *dedupPipeline) AppendEntries(req *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if len(req.Entries) == 0 && req.LeaderCommitIndex == p.commit && time.Since(p.sent) < p.resendInterval && !closed(p.missed) {
		p.await()
		return nil, nil
	}
	p.commit, p.sent, p.missed = req.LeaderCommitIndex, time.Now(), p.heartbeatFailed.Next()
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

// await is called for each suppressed request. It returns immediately until idleThreshold requests have
// been suppressed since the last log change. After that it blocks Raft's replication to this peer until the
// log changes, a heartbeat fails, or resendInterval has passed since the last request was sent.
func (p *dedupPipeline) await() {
	if p.next == nil || closed(p.next) {
		p.next, p.idle = p.logChanged.Next(), 0
	}
	if p.idle++; p.idle < idleThreshold {
		return
	}
	timer := time.NewTimer(p.resendInterval - time.Since(p.sent))
	defer timer.Stop()
	select {
	case <-p.next:
	case <-p.missed:
	case <-timer.C:
	}
}

// notifyingLog is a log store that signals logChanged after each write.
type notifyingLog struct {
	raft.LogStore
	logChanged *notify.Notifier
}

// StoreLog implements [raft.LogStore].
func (l notifyingLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements [raft.LogStore].
func (l notifyingLog) StoreLogs(entries []*raft.Log) error {
	defer l.logChanged.Notify()
	return l.LogStore.StoreLogs(entries)
}
