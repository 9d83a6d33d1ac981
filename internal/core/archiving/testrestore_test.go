package archiving_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/archiving"
)

var errStore = errors.New("the store is away")

// fakeNodes simulates nodes on which a test restore takes an hour. A node whose name starts with "unable"
// fails immediately, one whose name starts with "bad" finds damage, and the node "cold" meets cold storage.
type fakeNodes struct {
	runners map[string]*archiving.TestRestoreRunner

	mu               sync.Mutex
	started          []string             // "node database" for each restore started; guarded by mu
	unreachableUntil map[string]time.Time // by node; guarded by mu
}

func newFakeNodes(t *testing.T, names ...string) *fakeNodes {
	n := &fakeNodes{runners: map[string]*archiving.TestRestoreRunner{}, unreachableUntil: map[string]time.Time{}}
	for _, name := range names {
		r := archiving.NewTestRestoreRunner(func(ctx context.Context, q archiving.TestRestoreRequest) (restore.Result, error) {
			n.mu.Lock()
			n.started = append(n.started, name+" "+q.Database)
			n.mu.Unlock()
			if strings.HasPrefix(name, "unable") {
				return restore.Result{}, errStore
			}
			select {
			case <-time.After(time.Hour):
			case <-ctx.Done():
				return restore.Result{}, ctx.Err()
			}
			if strings.HasPrefix(name, "bad") {
				return restore.Result{}, fmt.Errorf("%w: x", restore.ErrDamaged)
			}
			if name == "cold" {
				return restore.Result{}, fmt.Errorf("read x: %w", store.ErrOffline)
			}
			return restore.Result{Bytes: 7}, nil
		}, func(err error) bool { return errors.Is(err, restore.ErrDamaged) })
		n.runners[name] = r
		t.Cleanup(r.Close)
	}
	return n
}

func (n *fakeNodes) call(ctx context.Context, node string, q archiving.TestRestoreRequest, a *archiving.TestRestoreResponse) error {
	n.mu.Lock()
	away := time.Now().Before(n.unreachableUntil[node])
	n.mu.Unlock()
	r := n.runners[node]
	if r == nil || away {
		return errors.New("it does not answer")
	}
	*a = r.Poll(ctx, q)
	return nil
}

// DelegateTestRestore tries the nodes in the given order, and skips those that are unreachable or cannot run
// the test restore. It stops at the first node that succeeds, or finds damage or cold storage.
func TestDelegateTestRestore(t *testing.T) {
	for _, c := range []struct {
		ask, began string
		want       error
	}{
		{"away unable good other", "unable app,good app", nil},
		{"bad good", "bad app", restore.ErrDamaged},
		{"cold good", "cold app", store.ErrOffline},
		{"away unable", "unable app", archiving.ErrNoTestRestoreNode},
		{"", "", archiving.ErrNoTestRestoreNode},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeNodes(t, "unable", "good", "other", "bad", "cold")
			r, err := archiving.DelegateTestRestore(t.Context(), strings.Fields(c.ask), n.call, archiving.TestRestoreRequest{Database: "app"})
			if !errors.Is(err, c.want) || err == nil && r.Bytes != 7 || strings.Join(n.started, ",") != c.began {
				t.Errorf("%s: %+v, %v, began %v", c.ask, r, err, n.started)
			}
		})
	}
}

// A primary can ask another node to verify a backup by restoring it. That restore continues across a failover
// or a brief disconnection, and the new primary gets its result.
func TestRestoreSurvivesFailover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, start := newFakeNodes(t, "good"), time.Now()
		first, cancel := context.WithTimeout(t.Context(), 40*time.Minute)
		defer cancel()
		if _, err := archiving.DelegateTestRestore(first, []string{"good"}, n.call, archiving.TestRestoreRequest{Database: "app"}); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		time.AfterFunc(10*time.Minute, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.unreachableUntil["good"] = time.Now().Add(20 * time.Second)
		})
		_, err := archiving.DelegateTestRestore(t.Context(), []string{"good"}, n.call, archiving.TestRestoreRequest{Database: "app"})
		if took := time.Since(start); err != nil || took > time.Hour+time.Minute || len(n.started) != 1 {
			t.Errorf("%v after %s, began %v", err, took, n.started)
		}
	})
}

// A node cancels a test restore when the requester stops polling for the result, so that the node can test
// another database.
func TestAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, start := newFakeNodes(t, "good"), time.Now()
		n.runners["good"].Poll(t.Context(), archiving.TestRestoreRequest{Database: "app"})
		_, err := archiving.DelegateTestRestore(t.Context(), []string{"good"}, n.call, archiving.TestRestoreRequest{Database: "other"})
		if took := time.Since(start); err != nil || took > time.Hour+2*time.Minute || !slices.Equal(n.started, []string{"good app", "good other"}) {
			t.Errorf("%v after %s, began %v", err, took, n.started)
		}
	})
}
