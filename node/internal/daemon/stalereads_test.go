package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

var listedPage = proxy.Rules{ReplicaPaths: []string{"/page"}}

// servedBy returns the name of the node whose application serves a listed page that a host's proxy receives.
func (s *shop) servedBy(h *lifeHost) (name string) {
	s.await("a page from "+h.cfg.Name, s.background(func(ctx context.Context) {
		request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+h.ip+":8080/page", nil)
		if response, err := s.client.Do(request); err == nil {
			name = response.Header.Get("Lsnode-Node")
			response.Body.Close()
		}
	}))
	return name
}

func (s *shop) wantServedBy(h, want *lifeHost) {
	s.t.Helper()
	if got := s.servedBy(h); got != want.cfg.Name {
		s.fail("a page through %s is served by %q, want %s", h, got, want)
	}
}

func TestCutOffHostServesPagesOnlyWithinMaxLag(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		host   int
		maxLag time.Duration
		status int
	}{
		"follower":       {2, 0, http.StatusServiceUnavailable},
		"former primary": {0, 0, http.StatusServiceUnavailable},
		"no limit":       {2, -1, http.StatusOK},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openIdleShop(t, listedPage, thirdHost, func(l *life) { l.base.MaxLag = c.maxLag })
			h := s.hosts[c.host]
			s.pass(12 * time.Second) // an idle database stays current
			s.wantServedBy(h, h)

			others := s.where(func(other *lifeHost) bool { return other != h })
			s.cut([]*lifeHost{h}, others)
			s.cut(others, []*lifeHost{h})
			s.pass(8 * time.Second)
			s.wantServedBy(h, h)
			s.pass(4 * time.Second)
			s.want(c.status, s.send(h, "GET /page"))

			s.net.Heal()
			s.await("the host serves pages again", func() bool { return s.servedBy(h) == h.cfg.Name })
		})
	}
}

func TestFollowerForwardsPagesWhileOneReplicaIsStale(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openShop(t, listedPage, thirdHost)
		follower := s.hosts[2]
		s.createDatabase(s.primary, "tenant")
		s.repair()
		s.readOnly = true
		s.pass(time.Second)
		s.wantServedBy(follower, follower)

		s.slowImport(20 * time.Second)
		s.pass(8 * time.Second)
		s.wantServedBy(follower, follower)
		s.pass(3 * time.Second)
		s.wantServedBy(follower, s.primary)
		s.await("the follower serves pages again", func() bool { return s.servedBy(follower) == follower.cfg.Name })
	})
}

// No page is requested beforehand, so the former primary must know without one that its file is current.
func TestChangeOfPrimaryDelaysNoListedPage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openShop(t, listedPage, thirdHost, func(l *life) { l.roundTrip = 50 * time.Millisecond })
		s.pass(12 * time.Second)
		var visits []*shopVisit
		s.afterStep = func() {
			for _, h := range s.where(func(h *lifeHost) bool { return h.running() && h != s.primary }) {
				visits = append(visits, s.send(h, "GET /page"))
			}
		}
		next := s.hosts[1]
		testenv.Must(t, s.switchOver(s.primary, next.cfg.Name))
		s.awaitWriteOn(next)
		s.pass(time.Second)
		s.afterStep = func() { visits = append(visits, s.send(s.hosts[0], "GET /page"), s.send(s.hosts[2], "GET /page")) }
		next.crash(true)
		s.pass(12 * time.Second)
		s.afterStep = nil
		for _, v := range visits {
			s.wantWithin(0, 20*time.Millisecond, http.StatusOK, v)
		}
	})
}

// A stopping primary refuses the reads that it does not finish, so each reaches one application and succeeds.
func TestRestartOfThePrimaryNeitherFailsNorRepeatsARead(t *testing.T) {
	t.Parallel()
	for name, others := range map[string][]Config{"three hosts": thirdHost, "two hosts": {{}}} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			var received atomic.Int64
			s := openShop(t, proxy.Rules{}, others, func(l *life) { l.roundTrip = 50 * time.Millisecond })
			s.onRequest = func() { received.Add(1) }
			former, visitors := s.primary, s.hosts[1]
			var visits []*shopVisit
			s.afterStep = func() { visits = append(visits, s.send(visitors, "GET /page"), s.send(visitors, "GET /page?takes=1s")) }
			s.pass(time.Second)
			former.terminate()
			former.start()
			s.pass(3 * time.Second)
			s.afterStep = nil
			if s.want(http.StatusOK, visits...); received.Load() != int64(len(visits)) {
				s.fail("the applications received %d requests for %d reads", received.Load(), len(visits))
			}
		})
	}
}

// sqlPair is a primary and a read replica that run SQL.
type sqlPair struct {
	t                 *testing.T
	primary, follower *testNode
	primaryPath       string
}

func startSQLPair(t *testing.T, maxLag time.Duration) *sqlPair {
	dir := t.TempDir()
	p := &sqlPair{t: t}
	p.primary, p.primaryPath = startPrimary(t, dir)
	token, err := os.ReadFile(filepath.Join(dir, "n1", "cluster.token"))
	testenv.Must(t, err)
	p.follower = start(t, Config{Name: "n2", DataDir: filepath.Join(dir, "n2"), Nonvoter: true, Token: strings.TrimSpace(string(token)),
		Peers: []string{p.primary.peer()}, Worker: []string{os.Args[0], workerArgument}, MaxLag: maxLag})
	p.follower.waitServed("app")
	return p
}

func executeRequest(statement string) string {
	return fmt.Sprintf(`{"type":"execute","stmt":{"sql":%q}}`, statement)
}

// run sends Hrana requests to a node on the stream of a baton. It returns the response and its baton.
func (p *sqlPair) run(ctx context.Context, on *testNode, baton string, requests ...string) (body, next string, err error) {
	encoded := fmt.Appendf(nil, `{"baton":%q,"requests":[%s]}`, baton, strings.Join(requests, ","))
	a, err := on.node.Load().SQL(ctx, httpapi.SQLRequest{Database: "app", Write: on == p.primary, Stream: true, Pipeline: encoded})
	if err != nil {
		return "", "", err
	}
	var response struct{ Baton string }
	testenv.Must(p.t, json.Unmarshal(a.Body, &response))
	return string(a.Body), response.Baton, nil
}

// readsReplica sends requests and a query to the follower, and reports whether its replica has served them.
func (p *sqlPair) readsReplica(baton string, requests ...string) (local bool, next string) {
	p.t.Helper()
	body, next, err := p.run(p.t.Context(), p.follower, baton, append(requests, executeRequest("SELECT file FROM pragma_database_list"))...)
	testenv.Must(p.t, err)
	local = strings.Contains(body, p.follower.node.Load().databases.Known("app").Path)
	if !local && !strings.Contains(body, p.primaryPath) {
		p.t.Fatalf("the query has failed: %s", body)
	}
	return local, next
}

func TestStaleReplicaServesNoSQLRead(t *testing.T) {
	p := startSQLPair(t, time.Nanosecond)
	if local, _ := p.readsReplica(""); local {
		t.Error("the replica has served the read")
	}
	p.primary.stop()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, _, err := p.run(ctx, p.follower, "", executeRequest("SELECT 1"))
	if e, ok := errors.AsType[*api.SQLError](err); !ok || e.Status != http.StatusServiceUnavailable || !strings.Contains(e.Message, "--max-lag") {
		t.Errorf("without a primary: got %v, want status 503 and the cause", err)
	}
}

func TestSQLStreamsOutlastAStaleReplica(t *testing.T) {
	testenv.Extended(t, "waits for a replica to become stale")
	p := startSQLPair(t, time.Second)
	var transaction, withState string
	p.follower.waitFor("streams on the replica", func() bool {
		var first, second bool
		first, transaction = p.readsReplica("", executeRequest("BEGIN"))
		second, withState = p.readsReplica("", `{"type":"store_sql","sql_id":1,"sql":"SELECT 1"}`)
		return first && second
	})
	resume := sync.OnceFunc(p.follower.node.Load().databases.Known("app").LockContent())
	defer resume()
	_, _, err := p.run(t.Context(), p.primary, "", executeRequest("INSERT INTO t VALUES(1)"))
	testenv.Must(t, err)
	p.follower.waitFor("a forwarded read", func() bool { local, _ := p.readsReplica(""); return !local })
	if local, _ := p.readsReplica(transaction); !local {
		t.Error("the open transaction has left the replica")
	}
	time.AfterFunc(100*time.Millisecond, resume)
	if local, _ := p.readsReplica(withState); !local {
		t.Error("the stream with state has not waited for the replica")
	}
}
