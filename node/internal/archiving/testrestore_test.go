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
	"github.com/lsnode/lsnode/node/internal/archiving"
)

var errStore = errors.New("the store is away")

// fakeNodes simulates nodes on which a test restore takes an hour. A node whose name starts with "unable"
// fails immediately, and one whose name starts with "bad" finds damage.
type nodes struct {
	runners map[string]*archiving.Runner

	mu    sync.Mutex
	began []string             // "node database" for each restore started; guarded by mu
	cut   map[string]time.Time // by node; guarded by mu
}

func newNodes(t *testing.T, names ...string) *nodes {
	n := &nodes{runners: map[string]*archiving.Runner{}, cut: map[string]time.Time{}}
	for _, name := range names {
		r := archiving.NewRunner(func(ctx context.Context, q archiving.Request) (restore.Result, error) {
			n.mu.Lock()
			n.began = append(n.began, name+" "+q.Database)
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
			return restore.Result{Bytes: 7}, nil
		}, func(err error) bool { return errors.Is(err, restore.ErrDamaged) })
		n.runners[name] = r
		t.Cleanup(r.Close)
	}
	return n
}

func (n *nodes) call(ctx context.Context, node string, q archiving.Request, a *archiving.Answer) error {
	n.mu.Lock()
	away := time.Now().Before(n.cut[node])
	n.mu.Unlock()
	r := n.runners[node]
	if r == nil || away {
		return errors.New("it does not answer")
	}
	*a = r.Answer(ctx, q)
	return nil
}

// The first capable node runs the restore. If it finds damage, no further node is tried.
func TestAsk(t *testing.T) {
	for _, c := range []struct {
		ask, began string
		want       error
	}{
		{"away unable good other", "unable app,good app", nil},
		{"bad good", "bad app", restore.ErrDamaged},
		{"away unable", "unable app", archiving.ErrNobody},
		{"", "", archiving.ErrNobody},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := newNodes(t, "unable", "good", "other", "bad")
			r, err := archiving.Ask(t.Context(), strings.Fields(c.ask), n.call, archiving.Request{Database: "app"})
			if !errors.Is(err, c.want) || err == nil && r.Bytes != 7 || strings.Join(n.began, ",") != c.began {
				t.Errorf("%s: %+v, %v, began %v", c.ask, r, err, n.began)
			}
		})
	}
}

// A new primary joins the restore that its predecessor requested, and a brief disconnection does not
// restart the restore.
func TestGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, start := newNodes(t, "good"), time.Now()
		first, cancel := context.WithTimeout(t.Context(), 40*time.Minute)
		defer cancel()
		if _, err := archiving.Ask(first, []string{"good"}, n.call, archiving.Request{Database: "app"}); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
		time.AfterFunc(10*time.Minute, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.cut["good"] = time.Now().Add(20 * time.Second)
		})
		_, err := archiving.Ask(t.Context(), []string{"good"}, n.call, archiving.Request{Database: "app"})
		if took := time.Since(start); err != nil || took > time.Hour+time.Minute || len(n.began) != 1 {
			t.Errorf("%v after %s, began %v", err, took, n.began)
		}
	})
}

// A restore that is no longer polled is canceled, so that the next database can be restored.
func TestAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, start := newNodes(t, "good"), time.Now()
		n.runners["good"].Answer(t.Context(), archiving.Request{Database: "app"})
		_, err := archiving.Ask(t.Context(), []string{"good"}, n.call, archiving.Request{Database: "other"})
		if took := time.Since(start); err != nil || took > time.Hour+2*time.Minute || !slices.Equal(n.began, []string{"good app", "good other"}) {
			t.Errorf("%v after %s, began %v", err, took, n.began)
		}
	})
}
