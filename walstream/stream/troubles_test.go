package stream

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
)

// natsWith starts an external NATS server with the given options.
func natsWith(t testing.TB, o server.Options) *server.Server {
	t.Helper()
	o.Host, o.Port, o.NoSigs, o.NoLog = "127.0.0.1", -1, true, true
	s, err := server.NewServer(&o)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	if !s.ReadyForConnections(wiretest.Timeout) {
		t.Fatal("NATS server is not ready")
	}
	return s
}

// reload changes a running server's options, as a configuration reload does.
func reload(t testing.TB, s *server.Server, o server.Options) {
	t.Helper()
	o.Host, o.Port, o.NoSigs, o.NoLog = "127.0.0.1", -1, true, true
	if err := s.ReloadOptions(&o); err != nil {
		t.Fatal(err)
	}
}

// urlWithUser returns a server's URL with the given user name and password.
func urlWithUser(s *server.Server, name, password string) string {
	u, _ := url.Parse(s.ClientURL())
	u.User = url.UserPassword(name, password)
	return u.String()
}

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (d *logBuffer) Write(b []byte) (int, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.text.Write(b)
}

func (d *logBuffer) count(text string) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return strings.Count(d.text.String(), text)
}

// pubSub is a publisher and a subscriber on one NATS server. Each tracks its problems with the server
// separately.
type pubSub struct {
	t                        *testing.T
	url                      string
	log                      logBuffer
	in                       inbox
	out                      *Publisher
	pubTroubles, subTroubles *Troubles
	ready                    atomic.Int64 // number of times that the server has confirmed a subscription
}

// newPubSub starts a publisher and a subscriber. The subscriber reconnects in a loop, as it does in a node.
func newPubSub(t *testing.T, url string, login Login) *pubSub {
	t.Helper()
	l := &pubSub{t: t, url: url}
	log := slog.New(slog.NewTextHandler(&l.log, nil))
	l.pubTroubles, l.subTroubles = NewTroubles(url, log), NewTroubles(url, log)
	var err error
	if l.out, err = ConnectPublisher(ExternalConfig{URL: url, Login: login, Cluster: cluster, Sealer: sealer(t, cluster, 1), Troubles: l.pubTroubles, pollInterval: 10 * time.Millisecond}); err != nil {
		t.Fatal(err)
	}
	sub, err := NewSubscriber(SubscriberConfig{URL: url, Login: login, Cluster: cluster, Sealer: sealer(t, cluster, 1), Handle: l.in.handle, Troubles: l.subTroubles, Ready: func() { l.ready.Add(1) }})
	if err != nil {
		t.Fatal(err)
	}
	var running sync.WaitGroup
	running.Go(func() {
		for t.Context().Err() == nil {
			_ = sub.Run(t.Context()) // ignore the error: tests read it from l.subTroubles
			time.Sleep(10 * time.Millisecond)
		}
	})
	t.Cleanup(func() {
		running.Wait()
		before := l.pubTroubles.String()
		l.out.Close()
		if after := l.pubTroubles.String(); after != before {
			t.Errorf("closing is told as a trouble: %s", after)
		}
	})
	return l
}

// waitHealthy waits until a message is delivered and neither side reports a problem.
func (l *pubSub) waitHealthy() {
	l.t.Helper()
	n := l.in.count()
	testenv.Eventually(l.t, "a message gets through", func() bool { _ = l.out.Standing("db", wiretest.At(1, 1)); return l.in.count() > n })
	testenv.Eventually(l.t, "nothing is wrong", func() bool { return l.pubTroubles.String() == "" && l.subTroubles.String() == "" })
}

// waitForTrouble waits for each of the given strings in turn to appear in troubles.String(), which describes
// the current problems with the NATS server.
func (l *pubSub) waitForTrouble(troubles *Troubles, words ...string) {
	l.t.Helper()
	for _, word := range words {
		testenv.Eventually(l.t, "it is told: "+word+": "+troubles.String(), func() bool { return strings.Contains(troubles.String(), word) })
	}
}

// passwordAuth accepts clients with the right password and counts rejected attempts.
type passwordAuth struct {
	mu       sync.Mutex
	password string
	refused  map[string]int // number of rejected attempts, by client name
}

// Check implements server.Authentication.
func (g *passwordAuth) Check(c server.ClientAuthentication) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	o := c.GetOpts()
	if o.Password != g.password {
		g.refused[o.Name]++
		return false
	}
	return true
}

func (g *passwordAuth) set(password string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.password, g.refused = password, map[string]int{}
}

func (g *passwordAuth) count(name string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.refused[name]
}

// Publisher and subscriber keep retrying after authentication errors, and recover once the server accepts
// the password. The NATS client alone would give up after the same error twice.
func TestPasswordThatBecomesRight(t *testing.T) {
	testenv.Extended(t, "waits in real time")
	g := &passwordAuth{}
	g.set("old")
	s := natsWith(t, server.Options{CustomClientAuthentication: g})
	l := newPubSub(t, urlWithUser(s, "lsnode", "new"), Login{})
	l.waitForTrouble(l.pubTroubles, "connect on nats://…@127.0.0.1:", "Authorization Violation", "correct the password")
	l.waitForTrouble(l.subTroubles, "correct the password")
	testenv.Eventually(t, "many refusals", func() bool { return g.count("lsnode publisher") > 3 && g.count("lsnode subscriber") > 3 })
	if n := l.log.count("level=WARN"); n != 2 {
		t.Errorf("it is told %d times, want once for each", n)
	}
	if n := l.log.count("new"); n != 0 {
		t.Error("the log has the password")
	}
	g.set("new")
	l.waitHealthy()

	// Now change the password on the server only, and disconnect the clients so that they must log in again.
	g.set("newer")
	conns, err := s.Connz(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range conns.Conns {
		if err := s.DisconnectClientByID(c.Cid); err != nil {
			t.Fatal(err)
		}
	}
	l.waitForTrouble(l.pubTroubles, "correct the password")
	testenv.Eventually(t, "many refusals", func() bool { return g.count("lsnode publisher") > 3 })
	g.set("new")
	l.waitHealthy()
}

func TestDeniedSubjectIsReported(t *testing.T) {
	user := func(publish, subscribe string) server.Options {
		return server.Options{Users: []*server.User{{Username: "lsnode", Password: "x", Permissions: &server.Permissions{
			Publish: &server.SubjectPermission{Allow: []string{publish}}, Subscribe: &server.SubjectPermission{Allow: []string{subscribe}},
		}}}}
	}
	s := natsWith(t, user("other.>", "other.>"))
	l := newPubSub(t, urlWithUser(s, "lsnode", "x"), Login{})
	const remedy = "allow this node's NATS user to publish and subscribe to lsnode." + cluster + ".*"
	l.waitForTrouble(l.subTroubles, "subscribe on ", "Permissions Violation for Subscription", remedy)
	if l.ready.Load() != 0 {
		t.Error("the subscriber is ready without a subscription")
	}
	for _, db := range []string{"db", "a.b"} {
		if err := l.out.Standing(db, wiretest.At(1, 1)); err != nil {
			t.Fatal(err)
		}
	}
	l.waitForTrouble(l.pubTroubles, "publish on ", "Permissions Violation for Publish", remedy)
	if !l.pubTroubles.Silent() || !l.subTroubles.Silent() {
		t.Error("followers are not to pull at once")
	}

	reload(t, s, user("lsnode.>", "lsnode.>"))
	l.waitHealthy()
	if n := l.log.count("tried=publish "); n != 2 {
		t.Errorf("publishing is told of %d times, want once when it fails and once when it works", n)
	}

	reload(t, s, user("lsnode.>", "other.>"))
	l.waitForTrouble(l.subTroubles, remedy)
	reload(t, s, user("lsnode.>", "lsnode.>"))
	l.waitHealthy()
}

// If a transaction exceeds the NATS server's max_payload, the publisher sends only a notice that tells
// followers to pull it. Once the limit is raised, the publisher sends the whole transaction.
func TestSmallMaxPayload(t *testing.T) {
	s := natsWith(t, server.Options{MaxPayload: 10_000})
	l := newPubSub(t, s.ClientURL(), Login{})
	l.waitForTrouble(l.pubTroubles, "accepts messages of at most 10000 bytes", "set max_payload of the server, and of the account if it has one, to 524360 or more")
	testenv.Eventually(t, "a small message gets through", func() bool { _ = l.out.Standing("db", wiretest.At(1, 1)); return l.in.count() > 0 })

	x := wiretest.Txn(wiretest.Seeded(t), "db", 7, 4096, 1, 2, 3, 4, 5, 6, 7, 8)
	record := wiretest.Records(t, x)[0]
	gets := func(kind MessageKind) {
		t.Helper()
		if err := l.out.Publish(&x.Header, record); err != nil {
			t.Fatal(err)
		}
		testenv.Eventually(t, fmt.Sprintf("the transaction as message of kind %d", kind), func() bool {
			l.in.mu.Lock()
			defer l.in.mu.Unlock()
			return slices.ContainsFunc(l.in.all, func(m *Message) bool { return m.Kind == kind && m.Header.Post == x.Post })
		})
	}
	gets(Announced)
	if l.pubTroubles.Silent() {
		t.Error("followers are to pull at once what is announced")
	}
	reload(t, s, server.Options{MaxPayload: MaxMessage})
	l.waitHealthy()
	gets(Whole)
}

// The constant MaxMessage is exactly the size of the largest message after encryption.
func TestMaxMessage(t *testing.T) {
	sealed := sealer(t, cluster, 1).seal(nil, "db", wiretest.At(1, 1), encodeWhole(nil, make([]byte, MaxRecord)))
	if len(sealed) != MaxMessage {
		t.Errorf("%d bytes, want %d", len(sealed), MaxMessage)
	}
}

// A subscriber reports the subscriptions that the server rejects, and retries them with a new connection.
func TestSubscriptionLimitIsReported(t *testing.T) {
	url := natsWith(t, server.Options{MaxSubs: 2}).ClientURL()
	troubles := NewTroubles(url, slog.New(slog.DiscardHandler))
	databases := []string{"a", "b", "c"}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	s, err := NewSubscriber(SubscriberConfig{
		Cluster: cluster, URL: url, Sealer: sealer(t, cluster, 1), Troubles: troubles, PingInterval: 20 * time.Millisecond,
		Handle: new(inbox).handle,
		Select: func() (Selection, <-chan struct{}) { return Selection{Databases: databases}, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	testenv.Eventually(t, "the limit is reported", func() bool {
		return s.Run(ctx) != nil && strings.Contains(troubles.String(), "raise max_subscriptions")
	})
	databases, s.cfg.Ready, s.cfg.PingInterval = databases[:2], cancel, time.Minute
	if err := s.Run(ctx); err != nil || troubles.String() != "" {
		t.Errorf("within the limit: %v, %q", err, troubles)
	}
}
