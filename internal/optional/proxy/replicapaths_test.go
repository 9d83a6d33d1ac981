package proxy

import (
	"net/http"
	"testing"
)

func TestFollowerServesOnlyReadsOfReplicaPaths(t *testing.T) {
	w := newFakeCluster(t, Rules{ReplicaPaths: []string{"/", "/a/*"}, AlwaysPrimary: []string{"/a/watch"},
		Passthrough: []string{"*.css"}}, counter)
	for _, tt := range []struct{ name, method, path, want string }{
		{"listed", "GET", "/a/1", "n2 reads"},
		{"listed, with a query", "GET", "/?page=2", "n2 reads"},
		{"unlisted", "GET", "/logout", "n1 reads"},
		{"unlisted, but passthrough", "GET", "/site.css", "n2 reads"},
		{"listed, but always-primary", "GET", "/a/watch", "n1 reads"},
		{"listed, but a write", "POST", "/a/1", "n1 wrote"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			w.client().do("n2", tt.method, tt.path, "").want(t, http.StatusOK, tt.want)
		})
	}
}

func TestReadOfUnlistedPathIsSynced(t *testing.T) {
	w := newFakeCluster(t, Rules{Sync: true, ReplicaPaths: []string{"/"}}, func(n *fakeNode) http.HandlerFunc {
		return func(http.ResponseWriter, *http.Request) { n.set(n.at() + 1) }
	})
	w.loseMajority()
	w.client().do("n2", "GET", "/confirm", "").want(t, http.StatusBadGateway, "commits may be lost")
}

func TestRelativeReplicaPathIsRejected(t *testing.T) {
	if err := (Rules{ReplicaPaths: []string{"articles/*"}}).Validate(); err == nil {
		t.Error("Validate accepts a pattern that can match no path")
	}
}
