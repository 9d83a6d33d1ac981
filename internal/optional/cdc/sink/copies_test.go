package sink

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestCheckCopy(t *testing.T) {
	for _, c := range []struct {
		options string
		renamed bool
		advice  string // empty if delivery continues
	}{
		{"exclude-table=a", false, "exclude-table-if-exists=new%26a"},
		{"exclude-table=a", true, "exclude-table-if-exists=new%26a"},
		{"exclude-table-if-exists=a", false, "accept-table=new%26a"},
		{"exclude-table-if-exists=a", true, ""},
		{"exclude-table=a&accept-table=NEW%26a", false, ""},
		{"exclude-table=a&exclude-table-if-exists=new%26a", false, ""},
		{"exclude-table=a&table=b", false, ""},
		{"exclude-table=b&exclude-column=b.x", false, ""},
		{"exclude-column=*.x", false, ""},
		{"exclude-column=a.x&exclude-column=*.x", false, ""},
		{"exclude-column=a.x&exclude-column=new%26a.renamed", false, ""},
		{"exclude-column=a.x&exclude-column=a.y%2Ez&exclude-column=new%26a.x", false, "add exclude-column-if-exists=new%26a.y%2Ez to"},
	} {
		r, err := ParseReceiver("s=nats://h/s#" + c.options)
		testenv.Must(t, err)
		err = r.selection.checkCopy(changelog.Copy{Table: "new&a", Source: "a", Renamed: c.renamed})
		if (err == nil) != (c.advice == "") || err != nil && !strings.Contains(err.Error(), c.advice) {
			t.Errorf("%s, renamed %t: %v", c.options, c.renamed, err)
		}
	}
}

// A rebuild in several commits pauses delivery, even for a sink that reads the events after the migration has ended.
// The pause outlasts the change log's history, and the suggested option ends it.
func TestRebuildHoldsDelivery(t *testing.T) {
	w, m, shop, receiver := newSetup(t, hiddenRows+"; CREATE TABLE older(id, status, note)")
	receiver += "&from=start&exclude-table=orders"
	_, end := send(t, m, receiver)
	testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
	end()
	for _, script := range []string{"CREATE TABLE copy(id INTEGER PRIMARY KEY, status, note NOT NULL)",
		"INSERT INTO copy SELECT * FROM orders", "DROP TABLE orders", "ALTER TABLE copy RENAME TO orders", "INSERT INTO loose VALUES('resumed')"} {
		w.Commit(script, false)
	}
	const advice = "exclude-table-if-exists=copy"
	for _, m := range []member{m, m.newMember(t, w)} { // The second member's change log starts after the migration.
		s, end := send(t, m, receiver)
		wantHeld(t, s, shop, advice)
		end()
	}
	send(t, m, receiver+"&"+advice)
	testenv.Eventually(t, "delivery to resume", func() bool { return shop.received("resumed") > 0 })
	if shop.received("hidden") > 0 || shop.received(" begin ") != 1 {
		t.Errorf("received:\n%s", strings.Join(shop.copy.Stream, "\n"))
	}
}

// A sink that has missed the creation of copies pauses at the next snapshot, for each copy in turn. A similar table
// that existed before causes no pause.
func TestCopyBehindGapHoldsDelivery(t *testing.T) {
	w, m, shop, receiver := newSetup(t, hiddenRows+"; CREATE TABLE older(id, status, note)")
	receiver += "&from=start&exclude-table=orders"
	_, end := send(t, m, receiver)
	testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
	end()
	w.Commit("CREATE TABLE copy1 AS SELECT * FROM orders; CREATE TABLE copy2 AS SELECT * FROM orders", false)
	m = m.newMember(t, w) // Its change log starts after the copies.
	receiver += "&exclude-table-if-exists=unrelated"
	for _, advice := range []string{"exclude-table-if-exists=copy1", "exclude-table-if-exists=copy2"} {
		s, end := send(t, m, receiver)
		wantHeld(t, s, shop, advice)
		end()
		receiver += "&" + advice
	}
	send(t, m, receiver)
	testenv.Eventually(t, "the second snapshot", func() bool { return shop.received(" complete ") == 2 })
	if shop.received("hidden") > 0 {
		t.Errorf("received:\n%s", strings.Join(shop.copy.Stream, "\n"))
	}
}

// Retries that fail at the same event do not reset the time since which a sink has been waiting.
func TestWaitingTimeSurvivesRetries(t *testing.T) {
	w, m, shop, receiver := newSetup(t, "")
	attempts := &countingNode{member: m}
	s, _ := sendWith(t, attempts, m.cluster, receiver+"&from=start")
	testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
	w.Commit("CREATE TABLE z\xf6ge(v); CREATE TABLE z\xfcge(v)", false)
	testenv.Eventually(t, "an error", func() bool { return strings.Contains(fmt.Sprint(s.Status("app")[0].Err), "cannot distinguish") })
	first, before := s.Status("app")[0], attempts.follows.Load()
	testenv.Eventually(t, "retries", func() bool { return attempts.follows.Load() > before+2 })
	if now := s.Status("app")[0]; now.Err == nil || !now.Since.Equal(first.Since) {
		t.Errorf("the status changed from %+v to %+v", first, now)
	}
}

// countingNode counts the calls to Follow.
type countingNode struct {
	member
	follows atomic.Int64
}

func (n *countingNode) Follow(ctx context.Context, db, since string, filter changelog.Filter, each func(changelog.Event) error) error {
	n.follows.Add(1)
	return n.member.Follow(ctx, db, since, filter, each)
}

// stalledNode has a change log that has been stalled since the Unix epoch.
type stalledNode struct{ member }

func (stalledNode) Stalled(string) (time.Time, error) { return time.Unix(0, 0), changelog.ErrStalled }

func TestStatusReportsStalledChangeLog(t *testing.T) {
	_, m, _, receiver := newSetup(t, "")
	s, _ := sendWith(t, stalledNode{m}, m.cluster, receiver)
	testenv.Eventually(t, "the stall", func() bool { is := s.Status("app")[0]; return is.Err == changelog.ErrStalled && is.Since.Unix() == 0 })
}

func TestOnlyPlausibleCopiesCount(t *testing.T) {
	r, err := ParseReceiver("s=nats://h/s#exclude-column=users.hash&exclude-table=sessions&exclude-table=likes")
	testenv.Must(t, err)
	sources := map[string]string{"users": "name email hash", "sessions": "user_id token ip", "likes": "user_id post_id"}
	columns := func(names string) []string { return strings.Fields("id created_at updated_at " + names) }
	for _, c := range []struct {
		source, table, columns string
		want                   bool
	}{
		{"users", "tags", "name", false}, {"users", "invited_users", "name email phone", false},
		{"users", "saved", "hash", true}, {"users", "_alembic_tmp_users", "name email digest", true},
		{"users", "_knex_temp_alter123", "name email digest", true}, {"users", "ef_temp_users", "name email digest", true},
		{"users", "users_new_3fa9c1", "name email digest", true}, {"users", "users_rebuild", "name email digest", true},
		{"sessions", "posts", "user_id title body", false}, {"sessions", "keys", "user_id token", false},
		{"sessions", "logins", "user_id token ip agent", true}, {"sessions", "sessions_v2", "user_id token ip a b c", true},
		{"likes", "comments", "user_id post_id body", false}, {"likes", "staging", "user_id post_id", true},
	} {
		if r.selection.mayCopy(changelog.Copy{Table: c.table, Source: c.source}, columns(c.columns), columns(sources[c.source])) != c.want {
			t.Errorf("%+v", c)
		}
	}
}

func TestOnlyTableWithExcludedColumnHoldsDelivery(t *testing.T) {
	w, m, shop, receiver := newSetup(t, hiddenRows)
	s, _ := send(t, m, receiver+"&from=start&exclude-column=orders.note")
	testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
	w.Commit("CREATE TABLE jobs(id, status); INSERT INTO jobs VALUES(1, 'queued')", false)
	testenv.Eventually(t, "the unrelated table's row", func() bool { return shop.received("queued") > 0 })
	w.Commit("CREATE TABLE saved AS SELECT id, note AS NOTE FROM orders", false)
	wantHeld(t, s, shop, "exclude-column-if-exists=saved.note")
}

// closedNode has a change log that is closed. Each attempt to follow it waits for the test.
type closedNode struct {
	member
	attempts chan struct{}
}

func (n closedNode) Follow(ctx context.Context, _, _ string, _ changelog.Filter, _ func(changelog.Event) error) error {
	for range 2 { // the attempt starts, and ends
		select {
		case n.attempts <- struct{}{}:
		case <-ctx.Done():
		}
	}
	return context.Canceled
}

func TestClosedChangeLogIsReportedOnlyAfterRetry(t *testing.T) {
	_, m, _, receiver := newSetup(t, "")
	n := closedNode{m, make(chan struct{})}
	s, _ := sendWith(t, n, m.cluster, receiver)
	for failures := range 3 {
		<-n.attempts
		if err := s.Status("app")[0].Err; (err != nil) != (failures > 1) {
			t.Errorf("after %d failures: %v", failures, err)
		}
		<-n.attempts
	}
}

// Delivery pauses before an excluded column arrives under another name, also at the next primary, and resumes with the
// option that the error suggests.
func TestRenamedColumnHoldsDelivery(t *testing.T) {
	copyTo := func(table, more string) []string {
		return []string{"CREATE TABLE " + table + "(id INTEGER PRIMARY KEY, status, remark" + more + ")",
			"INSERT INTO " + table + "(id, status, remark) SELECT * FROM orders"}
	}
	reuse := []string{"ALTER TABLE orders RENAME note TO remark; ALTER TABLE orders ADD note", "UPDATE orders SET note = 1"}
	for _, c := range []struct {
		excluded, advice string
		scripts          []string
	}{
		{"orders.note", "sales.remark", copyTo("sales", "")}, {"*.note", "*.remark", copyTo("sales", "")},
		{"*.note", "*.remark", copyTo("orders_new", "")},
		{"orders.note", "orders.remark", reuse}, {"*.note", "*.remark", reuse},
		{"*.note", "*.remark", []string{"DROP INDEX i; ALTER TABLE orders DROP status; ALTER TABLE orders RENAME note TO remark"}},
	} {
		t.Run(c.advice, func(t *testing.T) {
			t.Parallel()
			w, m, shop, receiver := newSetup(t, hiddenRows+"; CREATE TABLE other(note)")
			receiver += "&from=start&exclude-column=" + c.excluded
			_, end := send(t, m, receiver)
			testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
			end()
			for _, script := range append(slices.Clone(c.scripts), "INSERT INTO loose VALUES('resumed')") {
				w.Commit(script, false)
			}
			advice := "exclude-column-if-exists=" + c.advice
			for _, m := range []member{m, m.newMember(t, w)} {
				s, end := send(t, m, receiver)
				wantHeld(t, s, shop, advice)
				end()
			}
			send(t, m, receiver+"&"+advice)
			testenv.Eventually(t, "delivery to resume", func() bool { return shop.received("resumed") > 0 })
			if shop.received("hidden") > 0 {
				t.Error("an excluded value was delivered")
			}
		})
	}
}

func TestOrdinaryMigrationsDoNotLookLikeRenames(t *testing.T) {
	w, m, shop, receiver := newSetup(t, hiddenRows)
	send(t, m, receiver+"&from=start&exclude-column=*.note")
	testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
	const rebuild = "CREATE TABLE new_orders(id INTEGER PRIMARY KEY, status, total, note, extra); " +
		"INSERT INTO new_orders(id, status, note) SELECT id, status, note FROM orders"
	for _, script := range []string{"ALTER TABLE orders ADD extra", "CREATE TABLE jobs(id, status, a, b)",
		rebuild + "; DROP TABLE orders; ALTER TABLE new_orders RENAME TO orders",
		"ALTER TABLE orders DROP total; ALTER TABLE orders ADD more", rebuild, "INSERT INTO loose VALUES('last')"} {
		w.Commit(script, false)
	}
	testenv.Eventually(t, "the last row", func() bool { return shop.received("last") > 0 })
}
