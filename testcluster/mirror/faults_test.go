package mirror_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// secretValue is stored only in excluded columns.
const secretValue = "secret hash"

var (
	// plain is never disturbed, so the other sinks can be compared with it.
	plain   = sink{name: "plain", fromStart: true}
	audit   = sink{name: "audit", fromStart: true}
	private = sink{name: "private", fromStart: true, filter: []string{markerTable, "users", "new_users"},
		options: "&exclude-column-if-exists=users.hash"}
)

// TestMirrorsGetExactlyTheirEvents covers the faults that comparing rows cannot reveal, because the mirror still
// converges: skipped changes, unwanted snapshots, leaked values and unreported stalls. The steps build on each
// other.
func TestMirrorsGetExactlyTheirEvents(t *testing.T) {
	testenv.Extended(t, "reconfigures sinks on a real cluster")
	seed := testenv.Seed(t)
	w := startWorld(t, seed, nil, "--changes-bytes", "4MB")
	d := &database{name: testcluster.DatabaseName, schema: schema{rng: w.rng}}
	for _, step := range []struct {
		name string
		run  func(*database)
	}{
		{"new sink after an oversized transaction", w.addLateSink},
		{"backfill with pending changes", w.backfillDuringOutage},
		{"rebuild of a table with an excluded column", w.rebuildExcluded},
		{"indistinguishable names", w.createLatin1Tables},
	} {
		if !t.Run(step.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), stepLimit)
			defer cancel()
			w.t, w.ctx = t, ctx
			step.run(d)
		}) {
			return
		}
	}
}

func (w *world) addLateSink(d *database) {
	w.await("open the change log", func() error {
		if log, err := w.changeLog(); err != nil || log.Bookmark == "" {
			return cmp.Or(err, errors.New("no position"))
		}
		return nil
	})
	for name := range w.read(d) {
		w.exec(d, d.drop(name))
	}
	w.exec(d, createMarker, []string{"CREATE TABLE large AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n " +
		"WHERE i < 50) SELECT hex(zeroblob(50000)) AS v FROM n"})
	w.sync(d.name)
	late := sink{name: "late"}
	w.reload(late)
	w.awaitSink(late, "start", func(r api.ChangesReceiver) bool { return r.ID != "" })
	c := w.service.consumer(late, d.name)
	w.exec(d, d.drop("large"))
	w.check(d, c)
	if n := c.count("begin", "r", "c"); n != 0 {
		w.t.Errorf("the new sink got %d events from before its time", n)
	}
}

func (w *world) backfillDuringOutage(d *database) {
	w.reload(plain, audit)
	reference, c := w.service.consumer(plain, d.name), w.service.consumer(audit, d.name)
	w.awaitCount(reference, "complete", 1)
	w.awaitCount(c, "complete", 1)
	var others []string
	for i := range 10 {
		others = append(others, fmt.Sprint("customer_addresses", i))
		w.exec(d, []string{"CREATE TABLE " + others[i] + "(v)"})
	}
	for round := range testenv.ByTier(2, 2, 20) {
		m := pick(w.rng, migrations)
		w.t.Log(m.name)
		table, statements := d.create(cmp.Or(m.table, pick(w.rng, tableNames)), cmp.Or(m.key, pick(w.rng, keys)), 60)
		w.exec(d, statements)
		w.check(d, reference, c)
		at := w.sync(d.name)
		w.awaitSink(audit, "acknowledge everything", func(r api.ChangesReceiver) bool { return r.ID == at })
		tables := []string{table.name, markerTable}
		if round == 0 {
			tables = append(tables, others...)
		}
		w.service.setDown(true)
		w.exec(d, []string{d.insert(table, 2)}, d.writes(5))
		w.sync(d.name)
		w.awaitSink(audit, "fail", func(r api.ChangesReceiver) bool { return r.Error != "" })
		testenv.Must(w.t, w.client(w.primary).Backfill(w.ctx, d.name, audit.name, tables, stepLimit))
		w.exec(d, m.statements(&d.schema, table), d.writes(3))
		w.service.setDown(false)
		w.awaitCount(c, "complete", round+2)
		w.check(d, reference, c)
		if got, want := c.count("c", "u", "d"), reference.count("c", "u", "d"); got != want || c.count("begin") != 1 {
			w.t.Fatalf("%d of %d changes and %d begin events", got, want, c.count("begin"))
		}
	}
}

func (w *world) rebuildExcluded(d *database) {
	w.exec(d, []string{"CREATE TABLE users(id INTEGER PRIMARY KEY, email, hash)", "INSERT INTO users VALUES(1, 'a', '" + secretValue + "')"})
	w.reload(plain, private)
	c := w.service.consumer(private, d.name)
	w.awaitCount(c, "complete", 1)
	w.exec(d, []string{"CREATE TABLE new_users(id INTEGER PRIMARY KEY, email NOT NULL, hash)", "INSERT INTO new_users SELECT * FROM users"})
	const advice = "exclude-column-if-exists=new_users.hash"
	w.awaitSink(private, "pause", func(r api.ChangesReceiver) bool { return strings.Contains(r.Error, advice) })
	// The rebuild ends only now, because a busy primary could capture all of it as one transaction without new_users.
	w.exec(d, []string{"DROP TABLE users", "ALTER TABLE new_users RENAME TO users", "UPDATE users SET email = 'b'"})
	fixed := private
	fixed.options += "&" + advice
	w.reload(plain, fixed)
	w.await("resume", func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.leaked {
			w.t.Fatal("an excluded value was delivered")
		}
		if got := fmt.Sprint(c.tables["users"]); !strings.Contains(got, `email:"b"`) {
			return errors.New(got)
		}
		return nil
	})
}

func (w *world) createLatin1Tables(d *database) {
	since := w.sync(d.name)
	w.exec(d, []string{"CREATE TABLE z\xf6ge(v); CREATE TABLE z\xfcge(v)", "INSERT INTO z\xf6ge VALUES(1)", "INSERT INTO z\xfcge VALUES(2)"})
	w.awaitSink(plain, "report the stall", func(r api.ChangesReceiver) bool {
		return r.Since != "" && strings.Contains(r.Error, "cannot distinguish")
	})
	first := w.waitingSeconds(plain)
	w.await("see the waiting time grow", func() error {
		if now := w.waitingSeconds(plain); now <= first {
			return fmt.Errorf("%v s, and then %v s", first, now)
		}
		return nil
	})
	err := w.client(w.primary).Changes(w.ctx, d.name, since, nil, func(api.Change) error { return nil })
	if !strings.Contains(fmt.Sprint(err), "cannot distinguish") {
		w.t.Errorf("the stream ended with %v", err)
	}
	unaffected := newConsumer("filtered reader", d.name, someTables)
	w.follow(w.ctx, unaffected)
	w.check(d, unaffected)
	w.exec(d, []string{"ALTER TABLE z\xf6ge RENAME TO zoege; ALTER TABLE z\xfcge RENAME TO zuege"})
	w.check(d, w.service.consumer(plain, d.name))
}

// waitingSeconds returns the primary's metric lsnode_changes_waiting_seconds for a sink.
func (w *world) waitingSeconds(k sink) (seconds float64) {
	resp, err := http.Get("http://" + w.primary.HTTP + "/metrics")
	testenv.Must(w.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	testenv.Must(w.t, err)
	_, value, _ := strings.Cut(string(text), fmt.Sprintf("lsnode_changes_waiting_seconds{database=%q,receiver=%q}", testcluster.DatabaseName, k.name))
	_, err = fmt.Sscan(value, &seconds)
	testenv.Must(w.t, err)
	return seconds
}

// reload gives all nodes the given sinks.
func (w *world) reload(sinks ...sink) {
	testenv.Must(w.t, w.service.configure(sinks))
	for _, n := range w.Nodes {
		testenv.Must(w.t, n.Signal(syscall.SIGHUP))
	}
}

// changeLog returns the status of the first database's change log on the primary.
func (w *world) changeLog() (*api.ChangesList, error) {
	st, err := w.client(w.primary).Status(w.ctx)
	if err != nil || len(st.Databases) == 0 || st.Databases[0].Changes == nil {
		return nil, cmp.Or(err, errors.New("no change log"))
	}
	return st.Databases[0].Changes, nil
}

// awaitSink waits until the status of a sink satisfies ok.
func (w *world) awaitSink(k sink, what string, ok func(api.ChangesReceiver) bool) {
	w.t.Helper()
	w.await("wait for sink "+k.name+" to "+what, func() error {
		log, err := w.changeLog()
		if err == nil && !slices.ContainsFunc(log.Receivers, func(r api.ChangesReceiver) bool { return r.Name == k.name && ok(r) }) {
			err = fmt.Errorf("%+v", log)
		}
		return err
	})
}

// awaitCount waits until a consumer has at least n events of a type.
func (w *world) awaitCount(c *consumer, kind string, n int) {
	w.t.Helper()
	w.await("wait for "+c.name, func() error {
		if got := c.count(kind); got < n {
			return fmt.Errorf("%d of %d %s events", got, n, kind)
		}
		return nil
	})
}

// count returns the number of events with the given types or row operations.
func (c *consumer) count(kinds ...string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, kind := range kinds {
		n += c.counts[kind]
	}
	return n
}
