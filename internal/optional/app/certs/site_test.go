package certs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// firstToken is the key ID of the token with which a [localCluster] starts.
const firstToken = "first"

// localCluster applies commands to a state in memory.
type localCluster struct {
	changed  notify.Notifier
	mu       sync.Mutex
	state    *state.State
	tooOld   error
	noQuorum error // if set, no command takes effect
}

func (c *localCluster) ID() string                                      { return "cluster" }
func (c *localCluster) Changed() <-chan struct{}                        { return c.changed.Next() }
func (c *localCluster) AllSupport(context.Context, feature.Level) error { return c.tooOld }

func (c *localCluster) State() *state.State {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.state
}

func (c *localCluster) Propose(_ context.Context, command state.Command) error {
	if c.noQuorum != nil {
		return c.noQuorum
	}
	entry, err := command.Encode()
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.changed.Notify()
	c.state, _, err = state.Apply(c.state, entry)
	return err
}

func (c *localCluster) site(dataDir string, flags Flags, primary bool) *Site {
	s := New(Config{Cluster: c, CaughtUp: func() bool { return true }, IsPrimary: func() bool { return primary }, Flags: flags,
		TokenID: func() string { return firstToken }, DataDir: dataDir, Logger: slog.New(slog.DiscardHandler)})
	s.Load()
	return s
}

// runBriefly runs a follower's site until it is idle.
func runBriefly(t *testing.T, s *Site) {
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	testenv.Must(t, s.Run(ctx))
}

func TestLastChangedFlagWins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dirs := &localCluster{state: state.New()}, map[int]string{}
		for i, start := range []struct {
			host             int
			names, directory string
			want             string
		}{
			{1, "", "", "[] "},
			{1, "off", "x", "[] "},
			{2, "a", "x", "[a] x"}, // the first names, from a joining host
			{3, "b", "y", "[a] x"},
			{3, "b", "y", "[a] x"},
			{1, "a c", "", "[a c] x"},
			{2, "a", "x", "[a c] x"},
			{2, "a", "z", "[a c] z"},
			{3, "d", "y", "[d] z"},
			{3, "", "", "[d] z"},
			{1, "off", "", "[] z"},
			{4, "e", "", "[] z"},
			{3, "d", "", "[d] z"},
		} {
			joins := dirs[start.host] == ""
			if joins {
				dirs[start.host] = t.TempDir()
			}
			flags := Flags{Names: strings.Fields(start.names), Directory: start.directory}
			if joins { // the host crashes once, right after its join
				testenv.Must(t, c.site(dirs[start.host], flags, false).NoteJoin())
			}
			runBriefly(t, c.site(dirs[start.host], flags, false))
			if h := c.State().HTTPS; fmt.Sprint(h.Names, " ", h.Directory) != start.want {
				t.Fatalf("start %d: the record has %v %s, want %s", i, h.Names, h.Directory, start.want)
			}
		}
		own := Flags{Names: []string{"a"}, Directory: "z"}
		path, text := Reapply(dirs[2], own, Flags{Names: own.Names})
		testenv.Must(t, os.WriteFile(path, []byte(text), 0o600))
		runBriefly(t, c.site(dirs[2], own, false))
		if got, err := ClusterFlags(dirs[2]); err != nil || !got.Without(own).IsZero() || got.IsZero() {
			t.Errorf("after Reapply, the host's copy has %v, %v; want %v", got, err, own)
		}
	})
}

func TestFlagsWaitForAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir, flags := &localCluster{state: state.New(), tooOld: errors.New("n2 is too old")}, t.TempDir(), Flags{Names: []string{"a"}}
		s := c.site(dir, flags, false)
		if runBriefly(t, s); c.State().FeatureLevel() != feature.Base || !strings.Contains(fmt.Sprint(s.Findings()), "n2 is too old") {
			t.Errorf("level %d, findings %v", c.State().FeatureLevel(), s.Findings())
		}
		c.tooOld = nil
		if runBriefly(t, c.site(dir, flags, false)); c.State().HTTPS.Directory != DefaultDirectory {
			t.Errorf("after the upgrade, the record is %+v", c.State().HTTPS)
		}
	})
}

func TestOffDeletesTheKeys(t *testing.T) {
	off := withFlags(record("a", "a", rotated), Flags{Names: []string{"off"}})
	if len(off.Certificates) > 0 || off.Account.Thumbprint != "" || len(off.Account.Retired) > 0 {
		t.Errorf("off keeps a key: %+v", off)
	}
}

func TestCopyIsReplacedOnlyByANewerRecord(t *testing.T) {
	for name, c := range map[string]struct {
		copied, revision, recovered uint64
		caughtUp, want              bool
	}{
		"no record":                    {caughtUp: true},
		"the first record":             {revision: 1, want: true},
		"an older snapshot":            {copied: 5, revision: 4, caughtUp: true},
		"a newer record":               {copied: 5, revision: 6, want: true},
		"a snapshot before a recovery": {copied: 5, revision: 9, recovered: 1},
		"a recovery that went back":    {copied: 5, revision: 2, recovered: 1, caughtUp: true, want: true},
	} {
		own := &hostCopy{Record: state.HTTPS{Revision: c.copied}}
		s := &state.State{Recovered: c.recovered, HTTPS: state.HTTPS{Revision: c.revision}}
		if got := own.isBehind(s, func() bool { return c.caughtUp }); got != c.want {
			t.Errorf("%s: isBehind = %t, want %t", name, got, c.want)
		}
	}
}

// Without a quorum, a starting host's state stays at its last snapshot.
func TestHostStartsWithItsCopyUnlessThatIsAnotherClusters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for cluster, want := range map[string]string{"cluster": "copied", "other": "snapshot"} {
			dir, copied := t.TempDir(), record("copied", "", func(h *state.HTTPS) { h.Revision = 5 })
			testenv.Must(t, (&hostCopy{Version: fileVersion, Cluster: cluster, Record: copied}).write(dir))
			s := (&localCluster{state: &state.State{HTTPS: record("snapshot", "")}}).site(dir, Flags{}, false)
			runBriefly(t, s)
			if got := s.Status(time.Now()).Names[0].Name; got != want {
				t.Errorf("with the copy of %q, the name is %s, want %s", cluster, got, want)
			}
		}
	})
}

func TestDamagedCopyIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := &localCluster{state: &state.State{HTTPS: record("a", "")}}, t.TempDir()
		testenv.Must(t, os.WriteFile(filepath.Join(dir, copyFile), []byte("{"), 0o644))
		runBriefly(t, c.site(dir, Flags{}, false))
		info, err := os.Stat(filepath.Join(dir, copyFile))
		testenv.Must(t, err)
		if got, err := ClusterFlags(dir); err != nil || got.IsZero() || info.Mode() != 0o600 {
			t.Errorf("the copy has %v, %v and mode %v", got, err, info.Mode())
		}
	})
}

func TestChallengeResponses(t *testing.T) {
	c := &localCluster{state: &state.State{HTTPS: record("a.test", "")}}
	s := c.site(t.TempDir(), Flags{}, false)
	s.adopt(c.State())
	for url, want := range map[string]string{
		"A.test:80" + challengePath + "Ab-_9":   "200 Ab-_9.ours",
		"a.test" + challengePath + "a%3Cb%3Ec":  "404 404 page not found\n",
		"a.test" + challengePath:                "404 404 page not found\n",
		"tenant.test" + challengePath + "token": "",
		"a.test/page":                           "",
	} {
		w, got := httptest.NewRecorder(), ""
		if s.ServeChallenge(w, httptest.NewRequest(http.MethodGet, "http://"+url, nil)) {
			got = fmt.Sprint(w.Code, " ", w.Body)
		}
		if got != want {
			t.Errorf("%s: response %q, want %q", url, got, want)
		}
	}
}

// The server is a directory without endpoints, whose clock differs from this host's. An order therefore fails, but is recorded.
func TestAuthoritysClockDecides(t *testing.T) {
	for name, c := range map[string]struct {
		ageByHost, ageByAuthority, waitUntil time.Duration
		attempts                             int
	}{
		"a fast clock makes nothing due": {ageByHost: 80 * day, ageByAuthority: 10 * day},
		"a fast clock ends no wait":      {ageByHost: 80 * day, ageByAuthority: 61 * day, waitUntil: 62 * day},
		"a slow clock delays no renewal": {ageByHost: 10 * day, ageByAuthority: 61 * day, attempts: 1},
	} {
		start := time.Now().Add(-c.ageByHost)
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Date", start.Add(c.ageByAuthority).UTC().Format(http.TimeFormat))
			w.Header().Set("Content-Type", "application/json")
			fmt.Fprint(w, "{}")
		}))
		h, cert := record("a", ""), certificate("a", start)
		cert.Directory, cert.Chain = server.URL, [][]byte{nil}
		h.Directory, h.Certificates, h.Orders.Next = server.URL, []state.Certificate{cert}, start.Add(c.waitUntil)
		cluster := &localCluster{state: &state.State{HTTPS: h}}
		cluster.site(t.TempDir(), Flags{}, true).step(t.Context(), new(authority))
		if got := cluster.State().HTTPS.Orders; got.Attempts != c.attempts {
			t.Errorf("%s: orders are %+v, want %d attempts", name, got, c.attempts)
		}
		server.Close()
	}
}

// oneServer is a network on which every address leads to the same server.
type oneServer struct {
	network.Network
	address string
}

func (n oneServer) Dial(ctx context.Context, dialer net.Dialer, _ string) (net.Conn, error) {
	return dialer.DialContext(ctx, "tcp", n.address)
}

func TestOrderIncludesANameThatAFollowerLearnsLate(t *testing.T) {
	var followerKnows atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token, isChallenge := strings.CutPrefix(r.URL.Path, challengePath)
		if isChallenge && (r.Host == "a" || followerKnows.Swap(true)) {
			fmt.Fprint(w, keyAuthorization(token, "ours"))
		}
	}))
	defer server.Close()
	h := record("a b", "")
	h.Directory = server.URL
	s := (&localCluster{state: &state.State{HTTPS: h}}).site(t.TempDir(), Flags{}, true)
	var log strings.Builder
	s.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	s.step(network.With(t.Context(), oneServer{address: server.Listener.Addr().String()}), new(authority))
	if !strings.Contains(log.String(), `"ordering a certificate" names="[a b]"`) {
		t.Errorf("the order lacks a name: %s", &log)
	}
}

func TestFailedCheckNamesTheAddress(t *testing.T) {
	for want, handler := range map[string]http.HandlerFunc{
		"another server responds at %s, with status 404": http.NotFound,
		"the server at %s sends no usable response":      func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		server := httptest.NewServer(handler)
		address := server.Listener.Addr().String()
		err := check(network.With(t.Context(), oneServer{address: address}), "a.test", "ours")
		if want = fmt.Sprintf(want, address); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("the check reports %v, want %q", err, want)
		}
		server.Close()
	}
}

func TestEachRejectedNameHasItsOwnReason(t *testing.T) {
	failed := func(name, detail string) error {
		return acme.Problem{Type: acme.ProblemTypeDNS, Detail: detail, Resource: acme.Authorization{Identifier: acme.Identifier{Value: name}}}
	}
	got := rejections(validationErrors{failed("a", "no record"), context.DeadlineExceeded, failed("c", "timeout")}, []string{"a", "b", "c"})
	if want := "[{a no record (dns)} {c timeout (dns)}]"; fmt.Sprint(got) != want {
		t.Errorf("the rejections are %v, want %s", got, want)
	}
}

func TestBlamedNames(t *testing.T) {
	b := acme.Identifier{Type: "dns", Value: "b.test"}
	for name, c := range map[string]struct {
		err  error
		want string
	}{
		"a failed challenge": {acme.Problem{Type: acme.ProblemTypeDNS, Resource: acme.Authorization{Identifier: b}}, "[b.test]"},
		"a subproblem":       {acme.Problem{Type: acme.ProblemTypeCAA, Subproblems: []acme.Subproblem{{Identifier: b}}}, "[b.test]"},
		"only in the text":   {acme.Problem{Type: acme.ProblemTypeRejectedIdentifier, Detail: `no certificate for "www.b.test": policy`}, "[www.b.test]"},
		"a rate limit":       {acme.Problem{Type: acme.ProblemTypeRateLimited, Detail: "too many for b.test"}, "[]"},
		"the authority's":    {acme.Problem{Type: acme.ProblemTypeServerInternal, Resource: acme.Authorization{Identifier: b}}, "[]"},
		"a timeout":          {context.DeadlineExceeded, "[]"},
	} {
		if got := fmt.Sprint(blamed(fmt.Errorf("order: %w", c.err), []string{"b.test", "www.b.test"})); got != c.want {
			t.Errorf("%s: blames %s, want %s", name, got, c.want)
		}
	}
}

func TestRequestedWait(t *testing.T) {
	for _, c := range []struct {
		status int
		value  string
		want   time.Duration
	}{
		{429, "90", 90 * time.Second}, {503, issued.Add(time.Hour).Format(http.TimeFormat), time.Hour},
		{200, "90", 0}, {429, "", 0}, {429, "-1", 0},
	} {
		resp := &http.Response{StatusCode: c.status, Header: http.Header{"Retry-After": {c.value}, "Date": {issued.Format(http.TimeFormat)}}}
		if got := requestedWait(resp); got != c.want {
			t.Errorf("status %d with Retry-After %q: %v, want %v", c.status, c.value, got, c.want)
		}
	}
}

// After a failure for one name, the client still requests the results for the others.
func TestLaterResponseKeepsTheRequestedWait(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/challenge" {
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	defer server.Close()
	c := newClient(server.URL)
	defer c.close()
	for _, path := range []string{"/challenge", "/authorization"} {
		resp, err := c.HTTPClient.Get(server.URL + path)
		testenv.Must(t, err)
		resp.Body.Close()
	}
	if c.retryAfter != time.Hour {
		t.Errorf("the wait is %v, want an hour", c.retryAfter)
	}
}

func TestFirstNamesUseTheAuthorityThatWasSetWhileOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := &localCluster{state: state.New()}, t.TempDir()
		for _, directory := range []string{"other", testDirectory} {
			runBriefly(t, c.site(dir, Flags{Names: []string{"off"}, Directory: directory}, false))
		}
		if h := c.State().HTTPS; h.Revision > 0 {
			t.Errorf("off has created the record %+v", h)
		}
		c, dir = &localCluster{state: state.New()}, t.TempDir()
		for _, name := range []string{"off", "a"} {
			runBriefly(t, c.site(dir, Flags{Names: []string{name}, Directory: testDirectory}, false))
		}
		if got := c.State().HTTPS.Directory; got != testDirectory {
			t.Errorf("the directory is %s, want %s", got, testDirectory)
		}
	})
}
