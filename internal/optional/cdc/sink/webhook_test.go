package sink

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/cdc/cdctest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestWebhook checks that a webhook server ends up with exactly the database's rows, despite failed requests
// and node crashes. The server ignores duplicate requests.
func TestWebhook(t *testing.T) {
	testenv.Extended(t, "is slow")
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 5))
			answers := rand.New(rand.NewPCG(seed, 6)) // used only by the receiver's handler
			shop := newShop(t, func(http.ResponseWriter) int {
				time.Sleep(time.Duration(answers.IntN(3000)) * time.Microsecond)
				return []int{200, 201, 204, 200, 302, 404, 500, 0}[answers.IntN(8)]
			})
			w := cdctest.New(t)
			w.Commit(cdctest.Tables, false)
			for range 30 {
				w.Commit(cdctest.RandomSQL(r, false), false)
			}
			c := &cluster{offsets: map[Pair]string{}}
			nodes := []member{c.newMember(t, w), c.newMember(t, w)}
			deaths := 0
			for range 8 {
				c.setSaveError(nil)
				_, end := send(t, nodes[r.IntN(2)], "shop="+shop.url+"#from=start&secret="+secret)
				had := shop.count()
				testenv.Eventually(t, "some requests", func() bool { return shop.count() > had+3 || shop.matches(w) })
				if r.IntN(2) == 0 {
					c.setSaveError(errDead)
					deaths++
				}
				for range 10 {
					w.Commit(cdctest.RandomSQL(r, true), false)
				}
				end()
			}
			c.setSaveError(nil)
			send(t, nodes[0], "shop="+shop.url+"#from=start&secret="+secret)
			testenv.Eventually(t, "all changes", func() bool { return shop.matches(w) })
			shop.mu.Lock()
			defer shop.mu.Unlock()
			t.Logf("%d events in %d requests, %d of them taken again after %d deaths", shop.events, len(shop.requestTimes), shop.repeated, deaths)
			for _, why := range shop.copy.Begins {
				if !strings.Contains(why, "all rows was requested") && !strings.Contains(why, "altered while") {
					t.Errorf("it had to begin: %s", why)
				}
			}
		})
	}
}

// TestDeathAfterAllRows simulates a failover just after a webhook has received all existing rows. The next
// primary must not send those rows again. It may resend later changes, but only under their original IDs, so
// that the webhook can drop the duplicates.
func TestDeathAfterAllRows(t *testing.T) {
	for _, delivered := range []bool{true, false} {
		w := cdctest.New(t)
		w.Commit(cdctest.Tables+"; INSERT INTO orders VALUES(1,'first',2)", false)
		c := &cluster{offsets: map[Pair]string{}}
		old, successor := c.newMember(t, w), c.newMember(t, w)
		testenv.Eventually(t, "the other list", func() bool { return successor.feed.State().At == w.Log.Last("app") })
		var dead, away atomic.Bool
		var shop *shop
		shop = newShop(t, func(http.ResponseWriter) int {
			if strings.HasSuffix(shop.id, "/complete") && !dead.Load() {
				c.setSaveError(errDead)
				away.Store(!delivered)
				dead.Store(true)
			}
			return map[bool]int{false: 200, true: 503}[away.Load()]
		})
		receiver := "shop=" + shop.url + "#from=start&secret=" + secret
		_, end := send(t, old, receiver)
		testenv.Eventually(t, "all rows", dead.Load)
		w.Commit("UPDATE orders SET status='second'", false)
		testenv.Eventually(t, "a change", func() bool { return !delivered || shop.matches(w) })
		end()
		w.Commit("UPDATE orders SET status='third'", false)
		away.Store(false)
		c.setSaveError(nil)
		_, end = send(t, successor, receiver)
		testenv.Eventually(t, "all changes", func() bool { return shop.matches(w) })
		end()
		shop.mu.Lock()
		got := strings.Join(shop.copy.Stream, "\n")
		shop.mu.Unlock()
		for what, want := range map[string]int{` complete {}`: 1, `"op":"r"`: 1, `"op":"u"`: 2} {
			if n := strings.Count(got, what); n != want {
				t.Errorf("told %t: %d times %s, want %d:\n%s", delivered, n, what, want, got)
			}
		}
	}
}

// TestAwayForLong checks that a webhook gets all rows again if the changes that it missed during an outage are
// no longer available.
func TestAwayForLong(t *testing.T) {
	w := cdctest.New(t)
	w.Commit(cdctest.Tables, false)
	c := &cluster{offsets: map[Pair]string{}}
	away := false
	shop := newShop(t, func(http.ResponseWriter) int {
		if away {
			return 503
		}
		return 200
	})
	receiver := "shop=" + shop.url + "#from=start&secret=" + secret
	s, end := send(t, c.newMember(t, w), receiver)
	testenv.Eventually(t, "all rows", func() bool { return shop.matches(w) })
	shop.mu.Lock()
	away = true
	shop.mu.Unlock()
	w.Commit("INSERT INTO orders VALUES(1,'missed',2)", false)
	testenv.Eventually(t, "word of it", func() bool {
		is := s.Status("app")
		return len(is) == 1 && is[0].Err != nil && is[0].Err.Error() == "the webhook responded with 503 Service Unavailable" && !is[0].Since.IsZero()
	})
	end()
	w.Commit("DELETE FROM orders; INSERT INTO orders VALUES(2,'days later',2)", false)
	shop.mu.Lock()
	away = false
	shop.mu.Unlock()
	s, _ = send(t, c.newMember(t, w), receiver) // a new node, whose change log starts now
	testenv.Eventually(t, "everything", func() bool { return shop.matches(w) && s.Status("app")[0].Err == nil })
	if len(shop.copy.Begins) != 2 {
		t.Errorf("told to begin: %s", shop.copy.Begins)
	}
}

// TestGone checks that a receiver that responds 410 Gone gets no more requests until the Sender is
// restarted, while other receivers continue.
func TestGone(t *testing.T) {
	w := cdctest.New(t)
	w.Commit(cdctest.Tables, false)
	status := 200
	gone := newShop(t, func(http.ResponseWriter) int { return status })
	response := func(now int) {
		gone.mu.Lock()
		defer gone.mu.Unlock()
		status = now
	}
	stays := newShop(t, func(http.ResponseWriter) int { return 200 })
	c := &cluster{offsets: map[Pair]string{}}
	m := c.newMember(t, w)
	receivers := []string{"gone=" + gone.url + "#from=start&secret=" + secret, "stays=" + stays.url + "#from=start&secret=" + secret}
	s, end := send(t, m, receivers...)
	testenv.Eventually(t, "both begin", func() bool { return stays.matches(w) && gone.matches(w) })
	response(410)
	had := gone.count()
	for i := range 5 {
		w.Commit(fmt.Sprintf("INSERT INTO orders VALUES(%d,'new',2)", i), false)
		testenv.Eventually(t, "a change", func() bool { return stays.matches(w) && gone.count() == had+1 })
	}
	if is := s.Status("app"); len(is) != 2 || is[0].Err != errGone || is[1].Err != nil {
		t.Errorf("%+v", is)
	}
	end()
	response(200)
	send(t, m, receivers...)
	testenv.Eventually(t, "it goes on where it was", func() bool { return gone.matches(w) })
	if len(gone.copy.Begins) != 1 {
		t.Errorf("it had to begin: %s", gone.copy.Begins)
	}
}

// TestRetryAfter checks that the sender honors the Retry-After header.
func TestRetryAfter(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := cdctest.New(t)
	w.Commit(cdctest.Tables, false)
	for _, status := range []int{429, 503} {
		asked := 0
		shop := newShop(t, func(w http.ResponseWriter) int {
			if asked++; asked > 1 {
				return 201
			}
			w.Header().Set("Retry-After", "1")
			return status
		})
		send(t, (&cluster{offsets: map[Pair]string{}}).newMember(t, w), "shop="+shop.url+"#from=start&secret="+secret)
		testenv.Eventually(t, "all rows", func() bool { return shop.matches(w) })
		shop.mu.Lock()
		defer shop.mu.Unlock()
		if waited := shop.requestTimes[1].Sub(shop.requestTimes[0]); waited < time.Second {
			t.Errorf("%d: asked again after %v", status, waited)
		}
	}
	for n, want := range map[int]time.Duration{0: time.Second, 3: 8 * time.Second, 100: maxBackoff} {
		if got := retryDelay(time.Second, n, errDead); got < want || got > want*6/5+1 {
			t.Errorf("after %d attempts it waits for %v", n+1, got)
		}
	}
	date := http.Response{StatusCode: 500, Header: http.Header{"Retry-After": {"Sat, 31 Jan 2026 12:00:00 GMT"}}}
	if got := retryDelay(time.Second, 0, responseError(&date, time.Date(2026, 1, 31, 11, 0, 0, 0, time.UTC))); got != time.Hour {
		t.Errorf("until a date it waits for %v", got)
	}
}

// TestClusterCannotKnow checks that a webhook gets no requests until its starting position is saved in the
// cluster state. Otherwise the next primary would not know where to resume after a failover.
func TestClusterCannotKnow(t *testing.T) {
	testenv.Extended(t, "is slow")
	w := cdctest.New(t)
	w.Commit(cdctest.Tables, false)
	shop := newShop(t, func(http.ResponseWriter) int { return 200 })
	c := &cluster{offsets: map[Pair]string{}, err: errDead}
	s, _ := send(t, c.newMember(t, w), "shop="+shop.url+"#from=start&secret="+secret)
	testenv.Eventually(t, "word of it", func() bool { return s.Status("app")[0].Err == errDead })
	if n := shop.count(); n != 0 {
		t.Errorf("%d requests", n)
	}
	c.setSaveError(nil)
	testenv.Eventually(t, "all rows", func() bool { return shop.matches(w) })
}

func TestParseReceiver(t *testing.T) {
	for text, want := range map[string]string{
		"":                                   "has no name",
		"https://crm.example/#secret=hidden": "has no name",
		"crm=":                               "has no name",
		"crm=hidden":                         "invalid URL",
		"crm=https://hidden\x00/":            "invalid URL",
		"crm=ftp://h/hidden":                 "scheme must be https",
		"crm=https://h/hidden":               "requires a signing secret",
		"crm=https://h/#secret=a&tabel=t":    "invalid option after #",
		"crm=https://h/#secret=a&db=[":       "invalid option after #",
		"crm=https://h/#secret=a&from=here":  "invalid option after #",
		"crm=nats://h/a#exclude-column=c":    "invalid option after #",
		"crm=nats://h":                       "where SUBJECT is",
		"crm=nats://h/a.>":                   "where SUBJECT is",
		"crm=nats://u:hidden@h/a#secret=b":   "without a secret",
	} {
		if _, err := ParseReceiver(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	if _, err := ParseReceivers([]string{"a=nats://h/a", "a=nats://h/b"}); err == nil || !strings.Contains(err.Error(), "duplicate sink name") {
		t.Error(err)
	}
	r, err := ParseReceiver("crm=https://user:hidden@crm.example:8443/hidden?x=hidden#secret=" + secret + "&db=eu--*&db=app&table=a%26b")
	testenv.Must(t, err)
	if r.URL() != "https://crm.example:8443" || r.Check() != nil || !r.Wants("eu--1") || !r.Wants("app") || r.Wants("us--1") || r.selection.tables[0] != "a&b" {
		t.Errorf("%+v, %v", r, r.Check())
	}
	for _, bad := range []string{"/absent", "whsec_c2hvcnQ=", "whsec_!"} {
		r.secret = bad
		if err := r.Check(); err == nil || !strings.Contains(err.Error(), "sink crm: ") {
			t.Errorf("%s: %v", bad, err)
		}
	}
}

// TestHTMLIsNotEscaped checks that a large value made of "<" characters reaches a webhook whole. If the JSON
// encoder escaped each one as \u003c, the request would exceed 1 MiB.
func TestHTMLIsNotEscaped(t *testing.T) {
	w, m, shop, receiver := newSetup(t, "INSERT INTO orders VALUES(1,'page',printf('%.*c',500000,'<'))")
	send(t, m, receiver)
	testenv.Eventually(t, "the row", func() bool { return shop.matches(w) })
}
