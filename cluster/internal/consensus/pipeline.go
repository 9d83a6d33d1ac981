package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/internal/sys/notify"
)

// dedupPipeline drops redundant AppendEntries requests: those that carry neither entries nor a new commit
// index. By default, Raft sends the commit index to every peer every 10 to 20 ms, even if it has not changed.
// On an idle host, these messages and the wakeups that they cause dominate the CPU cost.
//
// A redundant request is still sent after a failed heartbeat, and otherwise once per resendInterval. That lets
// a restarted peer learn the commit index and lets Raft detect a broken connection.
type dedupPipeline struct {
	raft.AppendPipeline
	// resendInterval limits how long redundant AppendEntries requests are suppressed. Once nothing has been
	// sent for this long, the next request is sent even if it carries nothing new.
	resendInterval  time.Duration
	logChanged      *notify.Notifier
	heartbeatFailed *notify.Notifier // notified when a heartbeat to this peer fails

	responses chan raft.AppendFuture
	closed    context.Context // canceled by Close
	close     context.CancelFunc

	// The remaining fields are used only by the sending goroutine.
	commit uint64
	sent   time.Time
	// This channel is closed if a heartbeat to the peer has failed since the last request was sent. The peer
	// may then have restarted, so the next request is sent even if it carries nothing new.
	missed <-chan struct{}
	// This channel is closed when the local Raft log changes. It is nil until await first needs it.
	next <-chan struct{}
	// The idle field counts the AppendEntries calls that had nothing new to send, since the Raft log last
	// changed. Once it reaches idleThreshold, such calls sleep to save CPU time. They wake when the log
	// changes, a heartbeat fails or a resend is due.
	idle int
}

// idleThreshold is how many times Raft's replication goroutine finds nothing to send before it is put to sleep
// to save CPU time.
//
// The goroutine must stay awake briefly after sending an entry. The entry is usually committed moments later,
// and the peer then needs the new commit index.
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

// forwardResponses passes the peer's responses to Raft until Close. It discards all responses that follow the
// first unsuccessful one. At that point Raft stops reading responses, but may still send a few requests. Unread
// responses would block those requests forever: the peer would receive nothing more, and this node could not
// shut down.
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

// AppendEntries implements [raft.AppendPipeline]. If a request carries nothing new, the method may drop it and
// return a nil future. That is safe, because Raft ignores the returned future and reads responses from the
// Consumer channel.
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

// Raft keeps calling AppendEntries even when there is nothing new to send. await saves CPU time by blocking
// such a call until the log changes, a heartbeat fails, or resendInterval has passed since the last send.
//
// The first few calls after a log change return immediately, because a new commit index will soon need sending.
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
