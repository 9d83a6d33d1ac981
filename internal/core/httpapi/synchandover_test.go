package httpapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/confirm"
	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/node/api"
)

// errHandedOver is the error of a node that has handed over the commits from three hours to one hour ago.
var errHandedOver = &confirm.Failure{Err: api.ErrNotPrimary, Evidence: confirm.Evidence{
	HandedOver: &confirm.Period{StartedAgo: 3 * time.Hour, EndedAgo: time.Hour, Bookmark: "lsb1-end"}}}

var errPending = &confirm.Failure{Err: api.ErrNotServed, Evidence: confirm.Evidence{Pending: true}}

// scriptedSyncs returns a client of a node whose syncs have the given results. The last result repeats.
func scriptedSyncs(t *testing.T, results ...error) (*api.Client, *fakeBackend) {
	b := new(fakeBackend)
	b.change = func(context.Context, string) error {
		time.Sleep(time.Millisecond) // lets concurrent callers form a batch
		return results[min(int(b.changes.Load()), len(results))-1]
	}
	c, _, _ := startCountingServer(t, New(Config{Backend: b}).Handler())
	return c, b
}

func commitOfAge(t *testing.T, age time.Duration) context.Context {
	return confirm.WithStart(t.Context(), time.Now().Add(-age))
}

func TestEachCallerInABatchChecksItsOwnCommit(t *testing.T) {
	c, _ := scriptedSyncs(t, errHandedOver)
	s := c.Syncer("app", time.Minute)
	defer s.Close()
	var callers sync.WaitGroup
	defer callers.Wait()
	for range 10 {
		for age, want := range map[time.Duration]string{4 * time.Hour: "", 2 * time.Hour: "lsb1-end", time.Minute: ""} {
			callers.Go(func() {
				got, err := s.Sync(commitOfAge(t, age))
				if got.Bookmark != want || (err == nil) != (want != "") {
					t.Errorf("a commit from %v ago got the bookmark %q and the error %v, want %q", age, got.Bookmark, err, want)
				}
			})
		}
	}
}

func TestSyncerUsesEvidenceOnlyForACommit(t *testing.T) {
	commit := commitOfAge(t, 2*time.Hour)
	for name, c := range map[string]struct {
		ctx     context.Context
		results []error
		timeout time.Duration
		openMS  int64
		want    int
	}{
		"handed over after a wait":   {commit, []error{errPending, errHandedOver}, time.Minute, 0, 200},
		"synced after a wait":        {commit, []error{errPending, nil}, time.Minute, 0, 200},
		"pending beyond the timeout": {commit, []error{errPending}, 20 * time.Millisecond, 0, 503},
		"an older node":              {commit, []error{api.ErrNotPrimary, nil}, time.Minute, 0, 421},
		"a failover before the call": {commit, []error{nil}, time.Minute, time.Hour.Milliseconds(), 504},
		"a plain sync does not wait": {t.Context(), []error{errPending, nil}, time.Minute, 0, 503},
		"a plain sync on a follower": {t.Context(), []error{errHandedOver}, time.Minute, 0, 421},
	} {
		t.Run(name, func(t *testing.T) {
			client, b := scriptedSyncs(t, c.results...)
			b.open.Store(c.openMS)
			s := client.Syncer("app", c.timeout)
			defer s.Close()
			_, err := s.Sync(c.ctx)
			got := 0
			if e, ok := errors.AsType[*api.Error](err); ok {
				got = e.Code
			} else if err == nil {
				got = http.StatusOK
			}
			if got != c.want {
				t.Errorf("Sync() = %v with status %d, want %d", err, got, c.want)
			}
		})
	}
}

func TestArchivedSyncReportsNoHandover(t *testing.T) {
	c, _ := scriptedSyncs(t, errHandedOver)
	resp, err := http.Post("http://"+c.Address+"/v1/databases/app/sync?archived=true", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	var failed httpwire.ErrorBody
	if err := json.NewDecoder(resp.Body).Decode(&failed); err != nil || failed.Error == "" || failed.HandedOver != nil {
		t.Errorf("the response is %+v, %v; want an error without a period", failed, err)
	}
}
