package proxy

import (
	"context"
	"net/http"
	"time"
)

// headerStandby marks a read that is forwarded to a follower. Its value is the bookmark to wait for.
const headerStandby = "Lsnode-Standby"

// tryStandby forwards a read to a follower, because the local application cannot take it. WebSockets stay held,
// because they would remain on the follower. After a server error there, the request is held too: it may write,
// which only the primary's application can do.
func (t *delivery) tryStandby(sendBy time.Time, r *http.Request, view View) error {
	if !t.appDown || t.class != read || t.standbyFailed || r.ContentLength != 0 || r.Header["Upgrade"] != nil ||
		t.fromPeer && (t.asStandby || t.sent || !t.p.isPrimary(view)) {
		return errSkipped
	}
	node := t.p.cfg.Supervisor.Standby()
	if node == "" {
		return errSkipped
	}
	// One unreachable follower must not use up the time for which the request can be held.
	sendBy = time.Now().Add(min(time.Until(sendBy), dialTimeout))
	ctx, cancel := context.WithDeadline(r.Context(), sendBy)
	marks, err := t.standbyMarks(ctx)
	if cancel(); err != nil || marks.Unknown {
		return errSkipped
	}
	t.standby = []string{marks.String()}
	defer func() { t.standby = nil }()
	return t.attempt(sendBy, r, node)
}

// standbyMarks returns the positions that a follower must reach before it serves the read in place of this node.
// Even a client without a bookmark must not get older data than this node would have returned.
func (t *delivery) standbyMarks(ctx context.Context) (Marks, error) {
	if epoch := t.p.cfg.Supervisor.Epoch(); epoch != 0 {
		return t.p.cfg.Cluster.Committed(ctx, epoch)
	}
	return t.p.cfg.Cluster.Seen().merge(t.marks), nil
}
