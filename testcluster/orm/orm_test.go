package orm

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// traffic is a group of users. Each stores notes through one host after the other, and reads them back from the next.
type traffic struct {
	t     *testing.T
	hosts []*host
	// phase counts the starts and ends of switchovers, so it is odd during one.
	phase             atomic.Int64
	requests, excused atomic.Int64

	mu        sync.Mutex
	confirmed []string // the oracle: the notes whose requests succeeded
}

func (l *traffic) runUser(ctx context.Context, user int) {
	jar, _ := cookiejar.New(nil) // for the proxy's bookmark
	client := &http.Client{Jar: jar, Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	for i := 0; ctx.Err() == nil; i++ {
		text := fmt.Sprintf("user%d-note%d", user, i)
		if l.request(client, user+i, http.MethodPost, "/notes/"+text) {
			l.mu.Lock()
			l.confirmed = append(l.confirmed, text)
			l.mu.Unlock()
			l.request(client, user+i+1, http.MethodGet, "/notes/"+text)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// request sends a request to a host that is in service, and reports whether it succeeded. Only a request that overlaps a
// switchover may fail, and only in the proxy. An error of the service itself would otherwise go unnoticed, because the
// first transactions on a new primary are those that the proxy has held.
func (l *traffic) request(client *http.Client, turn int, method, path string) bool {
	h := l.hosts[turn%len(l.hosts)]
	for !h.inService.TryRLock() {
		turn++
		h = l.hosts[turn%len(l.hosts)]
	}
	defer h.inService.RUnlock()
	before := l.phase.Load()
	_, err := send(client, method, h.settings.Web, path)
	overlaps := before%2 == 1 || l.phase.Load() != before
	status, responded := errors.AsType[*statusError](err)
	fromService := responded && status.code == http.StatusInternalServerError
	l.requests.Add(1)
	switch {
	case err == nil:
	case overlaps && !fromService:
		l.excused.Add(1)
		l.t.Logf("%s %s on %s, during a switchover: %v", method, path, h.settings.Name, err)
	default:
		l.t.Errorf("%s %s on %s: %v", method, path, h.settings.Name, err)
	}
	return err == nil
}

// duringSwitchover runs a step that moves the primary, and then lets the users continue for a while.
func (l *traffic) duringSwitchover(step func()) {
	l.phase.Add(1)
	step()
	l.phase.Add(1)
	l.awaitNotes()
}

// awaitNotes waits until the users have stored some more notes.
func (l *traffic) awaitNotes() {
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.confirmed)
	}
	want := count() + 20
	testenv.Eventually(l.t, "more notes", func() bool { return count() >= want })
}

// checkContents compares a host's database with the confirmed notes. It bypasses the proxy.
func (l *traffic) checkContents(h *host) error {
	body, err := send(http.DefaultClient, http.MethodGet, h.settings.App, "/contents")
	if err != nil {
		return err
	}
	var c contents
	if err := json.Unmarshal(body, &c); err != nil {
		return err
	}
	if c.Total.Notes != len(c.Notes) {
		return fmt.Errorf("the total is %d, but there are %d notes", c.Total.Notes, len(c.Notes))
	}
	lengths := map[string]int{}
	for _, note := range c.Notes {
		lengths[note.Text] = note.Length
	}
	for _, text := range l.confirmed {
		if length, stored := lengths[text]; length != len(text) {
			return fmt.Errorf("%s is stored: %t, with the length %d", text, stored, length)
		}
	}
	return nil
}

func TestServiceSurvivesSwitchoversAndARollingDeploy(t *testing.T) {
	const switchovers = 20
	switchOverAndDeploy(t, stack{Migrator: "goose"}, switchovers)
}

// golang-migrate leaks a connection at each attempt on a follower, so a few attempts would exhaust this pool.
func TestRollingDeployWithGolangMigrateAndASmallPool(t *testing.T) {
	const switchovers = 1
	switchOverAndDeploy(t, stack{Migrator: "golang-migrate", PoolSize: 4}, switchovers)
}

// switchOverAndDeploy moves the primary and then deploys version 2, while users store notes.
func switchOverAndDeploy(t *testing.T, shared stack, switchovers int) {
	const users = 4
	token := node.NewToken()
	first := startHost(t, shared, "n1", token)
	peer := first.settings.Listen
	hosts := []*host{first, startHost(t, shared, "n2", token, peer), startHost(t, shared, "n3", token, peer)}
	for _, h := range hosts {
		h.awaitCluster()
	}
	l := &traffic{t: t, hosts: hosts}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for user := range users {
		running.Go(func() { l.runUser(ctx, user) })
	}

	l.awaitNotes()
	for round := 1; round <= switchovers; round++ {
		l.duringSwitchover(hosts[round%3].makePrimary)
	}

	// The followers cannot migrate, so their proxies forward all requests until the old primary has handed over.
	primary := hosts[switchovers%3]
	for _, h := range hosts {
		if h != primary {
			h.deploy(2)
			primary.awaitCluster()
			l.awaitNotes()
		}
	}
	l.duringSwitchover(func() { primary.deploy(2) })
	l.duringSwitchover(primary.makePrimary)

	stop()
	running.Wait()
	primary.deploy(1) // An older version starts on the newer schema.
	for _, h := range hosts {
		testenv.Succeeds(t, "every confirmed note on "+h.settings.Name, func() error { return l.checkContents(h) })
	}
	t.Logf("%d requests stored %d notes; %d failed during a switchover", l.requests.Load(), len(l.confirmed), l.excused.Load())
}
