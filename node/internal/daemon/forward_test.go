package daemon

import (
	"errors"
	"net/http"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/api"
)

// Only the primary serves Client.Verify and Client.Sync, so a follower normally rejects both. If an authorized
// client sets Client.Forward, the follower forwards Client.Verify to the primary, but still rejects
// Client.Sync.
func followerForwards(t *testing.T, w *trio) {
	w.waitStable()
	primary := w.primary()
	client := w.client(w.others(primary)[0])
	wantCode := func(what string, code int, err error) {
		t.Helper()
		if e, ok := errors.AsType[*api.Error](err); !ok || e.Code != code {
			t.Errorf("%s: %v, want status %d", what, err, code)
		}
	}
	_, err := client.Verify(t.Context(), "app", false, dbtest.Soon)
	wantCode("verify without Forward", http.StatusMisdirectedRequest, err)

	client.Forward = true
	onPrimary := w.client(primary)
	onPrimary.Forward = true
	for _, c := range []*api.Client{client, onPrimary} {
		if v, err := c.Verify(t.Context(), "app", false, dbtest.Soon); err != nil || len(v.Nodes) != 3 || !v.Equal() {
			t.Errorf("verify at %s: %+v, %v", c.Address, v, err)
		}
	}
	_, err = client.Verify(t.Context(), "other", false, dbtest.Soon)
	wantCode("verify of an unknown database", http.StatusNotFound, err)
	_, err = client.Sync(t.Context(), "app", dbtest.Soon)
	wantCode("sync", http.StatusMisdirectedRequest, err)
	client.Token = ""
	_, err = client.Verify(t.Context(), "app", false, dbtest.Soon)
	wantCode("verify without a token", http.StatusUnauthorized, err)
}
