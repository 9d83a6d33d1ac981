package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// shop is a cluster whose proxies lead to an application with these paths:
//
//	/order    commits a row, whatever the method
//	/stream   commits a row after the response has started
//	/page     commits nothing
//
// The parameter "takes" delays the end of the response.
type shop struct {
	*life
	client *http.Client
	paths  sync.Map // of the database app, by node ID
	// onRequest, if it is set before the first request, is called for each one that an application receives.
	onRequest func()
}

// The further hosts of a shop with three voters.
var (
	thirdHost = []Config{{}, {}}
	aWitness  = []Config{{}, {Witness: true}}
)

// openShop starts a shop whose primary is the first host. The prepare functions change further settings.
func openShop(t *testing.T, rules proxy.Rules, others []Config, prepare ...func(*life)) *shop {
	testenv.Extended(t, "starts real nodes")
	// The virtual clock must stay ahead of the one that timestamps files. On a slow machine, a new timestamp would
	// otherwise lie in the future, where it counts as no modification.
	time.Sleep(time.Hour)
	s := &shop{life: newLife(t, time.Millisecond), client: virtualtest.HTTPClient(t)}
	s.client.Transport.(*http.Transport).DisableKeepAlives = true // otherwise the client repeats a failed GET
	s.base.Proxies, s.base.ProxyRules = []proxy.Route{{Listen: ":8080", Target: applicationAddress}}, rules
	for _, do := range prepare {
		do(s.life)
	}
	s.addHost(Config{})
	s.repair()
	s.exec("CREATE TABLE orders(v)")
	for _, flags := range others {
		s.addHost(flags)
	}
	s.repair()
	s.awaitProblems()
	for _, h := range s.hosts {
		s.paths.Store(h.id, h.path("app"))
	}
	s.serveApplication(s.serve)
	return s
}

func (s *shop) serve(w http.ResponseWriter, r *http.Request) {
	id, _, _ := strings.Cut(r.Header.Get("Lsnode-Via"), "/")
	path, _ := s.paths.Load(id)
	if s.onRequest != nil {
		s.onRequest()
	}
	_, _ = io.Copy(io.Discard, r.Body) // the client notices a failure
	if r.URL.Path == "/stream" {
		fmt.Fprint(w, "please wait")
		_ = http.NewResponseController(w).Flush() // the client notices a failure
		time.Sleep(20 * time.Millisecond)
	}
	if r.URL.Path != "/page" {
		if err := s.execOn(r.Context(), path.(string), "INSERT INTO orders VALUES(1)"); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
	}
	takes, _ := time.ParseDuration(r.FormValue("takes")) // zero without the parameter
	backoff.Sleep(r.Context(), takes)
	fmt.Fprint(w, "done")
}

// execOn runs a statement, and waits for a lock in virtual time.
func (s *shop) execOn(ctx context.Context, path, statement string) error {
	db := s.connect(path, "rw")
	defer db.Close()
	for {
		_, err := db.Exec(statement)
		if e, ok := errors.AsType[sqlite3.Error](err); !ok || e.Code != sqlite3.ErrBusy || !backoff.Sleep(ctx, time.Millisecond) {
			return err
		}
	}
}

// exec runs a statement on the primary, as a job does.
func (s *shop) exec(statement string) {
	testenv.Must(s.t, s.execOn(s.t.Context(), s.primary.path("app"), statement))
}

// aborted stands for the status of a request that got no complete response.
const aborted = 0

// shopVisit is a request. Its result is valid once done is closed.
type shopVisit struct {
	name     string
	done     chan struct{}
	status   int
	took     time.Duration
	bookmark string
}

// send starts a request, such as "POST /order", to a host's proxy.
func (s *shop) send(h *lifeHost, request string) *shopVisit { return s.upload(h, request, nil) }

// upload is like send, for a request with a body.
func (s *shop) upload(h *lifeHost, request string, body io.Reader) *shopVisit {
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(s.t.Context(), method, "http://"+h.ip+":8080"+path, body)
	testenv.Must(s.t, err)
	v, began := &shopVisit{name: fmt.Sprint(request, " through ", h, " at ", s.clock()), done: make(chan struct{})}, time.Now()
	s.requests.Go(func() {
		defer close(v.done)
		if response, err := s.client.Do(r); err == nil {
			defer response.Body.Close()
			if _, err := io.ReadAll(response.Body); err == nil {
				v.status, v.bookmark = response.StatusCode, response.Header.Get("Lsnode-Bookmark")
			}
		}
		v.took = time.Since(began)
	})
	return v
}

// want waits for the given requests, and checks their status.
func (s *shop) want(status int, visits ...*shopVisit) {
	s.t.Helper()
	began := time.Now()
	for _, v := range visits {
		for ended := false; !ended; {
			select {
			case <-v.done:
				ended = true
			default:
				if s.step(); time.Since(began) > 2*time.Minute {
					s.fail("%s gets no response", v.name)
				}
			}
		}
		if v.status != status {
			s.fail("%s has status %d after %v, want %d", v.name, v.status, v.took, status)
		}
	}
}

// wantWithin is like want, and also checks how much virtual time the request has taken.
func (s *shop) wantWithin(least, most time.Duration, status int, v *shopVisit) {
	s.t.Helper()
	if s.want(status, v); v.took < least || v.took > most {
		s.fail("%s took %v, want %v to %v", v.name, v.took, least, most)
	}
}

// isolate cuts the primary off from the other hosts and the archive, and returns it.
func (s *shop) isolate() *lifeHost {
	primary := []*lifeHost{s.primary}
	others := s.where(func(h *lifeHost) bool { return h != s.primary })
	s.cut(primary, others)
	s.cut(others, primary)
	s.net.Cut(s.primary.ip, storeIP)
	return s.primary
}

// slowImport commits a row that the followers need about the given time to receive.
func (s *shop) slowImport(transfer time.Duration) {
	const rate = 50_000
	for _, h := range s.where(func(h *lifeHost) bool { return h != s.primary }) {
		s.net.Throttle(s.primary.ip, h.ip, rate)
	}
	s.exec(fmt.Sprintf("INSERT INTO orders VALUES(randomblob(%d))", rate*int(transfer.Seconds())))
}

func votingArchive(l *life) { l.useArchive(true) }

func TestDefaultProxyFailsNoRequestOnAnOrdinaryDay(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		others  []Config
		prepare func(*life)
	}{
		"one host":       {nil, func(*life) {}},
		"two hosts":      {[]Config{{}}, func(*life) {}},
		"voting archive": {[]Config{{}}, votingArchive},
		"witness":        {aWitness, func(*life) {}},
		"distant hosts":  {thirdHost, func(l *life) { l.roundTrip = 50 * time.Millisecond }},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openShop(t, proxy.Rules{}, c.others, c.prepare)
			hosts := s.where(func(h *lifeHost) bool { return !h.cfg.Witness })
			visits := []*shopVisit{s.send(s.primary, "GET /order"), s.send(s.primary, "GET /stream")}
			s.afterStep = func() {
				h := hosts[s.steps%len(hosts)]
				visits = append(visits, s.send(h, "POST /order"), s.send(h, "GET /page?takes=30ms"), s.send(h, "GET /page?takes=2s"))
			}
			s.pass(time.Second)
			s.exec("VACUUM")
			s.pass(time.Second)
			if len(hosts) > 1 {
				for _, to := range []*lifeHost{hosts[1], hosts[0]} {
					testenv.Must(t, s.switchOver(hosts[0], to.cfg.Name))
					s.awaitWriteOn(to)
					s.pass(time.Second)
				}
			}
			s.afterStep = nil
			s.want(http.StatusOK, visits...)
		})
	}
}

func TestIsolatedPrimaryConfirmsNoRequestThatCommits(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		others  []Config
		prepare func(*life)
	}{
		"three hosts":    {thirdHost, func(*life) {}},
		"long lease":     {thirdHost, func(l *life) { l.base.Timing = "wan" }},
		"witness":        {aWitness, func(*life) {}},
		"voting archive": {[]Config{{}}, votingArchive},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openShop(t, proxy.Rules{Passthrough: []string{"/page"}}, c.others, c.prepare)
			s.readOnly = true
			s.step()
			primary := s.isolate()
			stream := s.send(primary, "GET /stream")
			time.Sleep(10 * time.Millisecond) // its response starts before anything commits
			order, link := s.send(primary, "POST /order"), s.send(primary, "GET /order")
			slowLink, asset := s.send(primary, "GET /order?takes=10s"), s.send(primary, "GET /page?takes=50ms")
			s.want(http.StatusBadGateway, order, link, slowLink)
			s.want(aborted, stream)
			s.want(http.StatusOK, asset)
		})
	}
}

func TestIsolatedPrimaryServesTheRequestsThatDoNotWait(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		rules    proxy.Rules
		requests []string
	}{
		"nothing commits": {proxy.Rules{}, []string{"GET /page", "GET /page?takes=10s"}},
		"listed path":     {proxy.Rules{ReplicaPaths: []string{"/order"}}, []string{"GET /order"}},
		"no sync":         {proxy.Rules{NoSync: true}, []string{"GET /order", "POST /order"}},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openShop(t, c.rules, thirdHost)
			s.readOnly = true
			s.pass(time.Second)
			primary := s.isolate()
			var visits []*shopVisit
			for _, request := range c.requests {
				visits = append(visits, s.send(primary, request))
			}
			s.want(http.StatusOK, visits...)
		})
	}
}

// A link whose commit has reached a quorum succeeds, although its response comes after a failover.
func TestReadSucceedsIfItsCommitsOutliveTheTerm(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openShop(t, proxy.Rules{}, thirdHost)
		s.readOnly = true
		link := s.send(s.primary, "GET /order?takes=10s")
		s.pass(time.Second)
		s.isolate()
		// The former term's positions would not cover any commit of its successor that the page has shown.
		if s.want(http.StatusOK, link); link.bookmark != "*" {
			s.fail("the response has the bookmark %q", link.bookmark)
		}
	})
}

// The same node is primary again when the page ends, so every database can be flushed.
func TestReadThatSpansTwoTermsHasNoBookmarkOfTheFirst(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, []Config{{NoPromote: true}, {NoPromote: true}})
		page := s.send(s.primary, "GET /page?takes=25s")
		s.pass(time.Second)
		first := s.isolate().node()
		term := first.roles.Session()
		s.await("the end of the term", func() bool { return first.roles.Session() == nil })
		s.net.Heal()
		s.await("the next term", func() bool { return first.roles.Session() != nil && first.roles.Session() != term })
		if s.want(http.StatusOK, page); page.bookmark != "*" {
			s.fail("the response has the bookmark %q", page.bookmark)
		}
	})
}

func TestSlowImportDelaysRequestsThatOverlapCommits(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openIdleShop(t, proxy.Rules{}, thirdHost)
		s.slowImport(40 * time.Second)
		visits := []*shopVisit{s.send(s.primary, "POST /order"), s.send(s.hosts[1], "POST /order"), s.send(s.primary, "POST /page"),
			s.send(s.primary, "GET /order")}
		s.pass(15 * time.Second) // the database now counts as stuck
		s.wantWithin(0, 100*time.Millisecond, http.StatusOK, s.send(s.primary, "GET /page"))
		visits = append(visits, s.send(s.primary, "POST /order"), s.send(s.primary, "POST /page"), s.send(s.primary, "GET /order"))
		for _, v := range visits {
			s.wantWithin(20*time.Second, time.Minute, http.StatusOK, v)
		}
	})
}

func TestWriteWaitsForAtMostAMinute(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openShop(t, proxy.Rules{}, thirdHost)
		s.readOnly = true
		s.slowImport(90 * time.Second)
		s.wantWithin(time.Minute, time.Minute+time.Second, http.StatusBadGateway, s.send(s.primary, "POST /order"))
	})
}

func TestWriteDoesNotWaitLongForAStalledQuorum(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openShop(t, proxy.Rules{}, thirdHost)
		s.hosts[2].crash(true)
		t.Cleanup(s.hosts[1].node().databases.Known("app").LockContent())
		s.readOnly = true // the oracle would read the locked replica
		s.exec("INSERT INTO orders VALUES('the follower logs this commit, and then blocks')")
		s.pass(time.Second)
		s.wantWithin(5*time.Second, 30*time.Second, http.StatusBadGateway, s.send(s.primary, "POST /order"))
	})
}

func TestWitnessWithOneHostDown(t *testing.T) {
	t.Parallel()
	saysOneCopy := func(f api.Finding) bool { return strings.HasPrefix(f.Message, "writes have only one copy") }
	for name, c := range map[string]struct {
		rules proxy.Rules
		down  int
		want  int
		later int // once the primary knows that the host is down
	}{
		"the follower": {proxy.Rules{}, 1, http.StatusOK, http.StatusOK},
		"the primary":  {proxy.Rules{}, 0, http.StatusOK, http.StatusOK},
		"strict":       {proxy.Rules{Sync: true}, 1, http.StatusBadGateway, http.StatusServiceUnavailable},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			s := openShop(t, c.rules, aWitness)
			left := s.hosts[1-c.down]
			s.hosts[c.down].crash(true)
			s.want(c.want, s.send(left, "POST /order"))
			s.want(c.later, s.send(left, "POST /order"), s.send(left, "POST /page"))
			s.want(c.want, s.send(left, "GET /order"))
			for _, h := range []*lifeHost{left, s.hosts[2]} {
				if found := s.problems(h); !slices.ContainsFunc(found, saysOneCopy) {
					s.fail("%s reports %+v, want that writes have one copy", h, found)
				}
			}

			s.repair()
			s.want(http.StatusOK, s.send(left, "POST /order"))
			if found := s.problems(left); slices.ContainsFunc(found, saysOneCopy) {
				s.fail("%s reports %+v after the host's return", left, found)
			}
		})
	}
}

// With a long lease, a host counts as silent only after syncTimeout. One of the staggered writes checks the transfer's progress
// at that very moment.
func TestWitnessConfirmsWritesThatWaitUntilAHostIsSilent(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openShop(t, proxy.Rules{}, aWitness, func(l *life) { l.base.Timing = "wan" })
		s.hosts[1].crash(true)
		var orders []*shopVisit
		for i := range 500 {
			orders = append(orders, s.send(s.hosts[0], fmt.Sprintf("POST /order?takes=%dms", i)))
		}
		s.want(http.StatusOK, orders...)
	})
}

func TestVotingArchiveConfirmsRequestsWhileAHostIsDown(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := openShop(t, proxy.Rules{}, []Config{{}}, votingArchive)
		s.hosts[1].crash(true)
		s.pass(3 * time.Second)
		s.want(http.StatusOK, s.send(s.primary, "POST /order"), s.send(s.primary, "GET /order"))

		// The archive's long lease is still valid, but no quorum gets the commit.
		s.want(http.StatusBadGateway, s.send(s.isolate(), "GET /order"))
	})
}
