package proxy

import (
	"context"
	"errors"
	"net/http"
	"testing"
)

// trackingNode responds to every sync of a request's commits with err.
type trackingNode struct {
	*fakeNode
	err error
}

func (n trackingNode) TrackChanges() func(context.Context) error {
	return func(context.Context) error { return n.err }
}

func TestSyncedWriteSucceedsOnlyWithConfirmation(t *testing.T) {
	for name, c := range map[string]struct {
		primary func(*fakeNode) Cluster
		want    int
	}{
		"the tracker confirms": {func(n *fakeNode) Cluster { return trackingNode{n, nil} }, http.StatusOK},
		"the tracker fails":    {func(n *fakeNode) Cluster { return trackingNode{n, errors.New("no majority")} }, http.StatusBadGateway},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFakeCluster(t, Rules{Sync: true}, counter)
			w.node("n1").proxy.cfg.Cluster = c.primary(w.node("n1"))
			wantStatus(t, request(t, w.node("n1").front.URL, "POST / HTTP/1.1", "").in, c.want)
		})
	}
}
