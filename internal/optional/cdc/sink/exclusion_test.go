package sink

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

const hiddenRows = "INSERT INTO orders VALUES(1,'open','hidden'); INSERT INTO loose VALUES('public')"

// wantHeld waits until delivery stalls with an error that contains text, and checks that the receiver got
// no excluded value.
func wantHeld(t *testing.T, s *Sender, shop *shop, text string) {
	t.Helper()
	testenv.Eventually(t, "a hold", func() bool {
		return shop.received("hidden") > 0 || strings.Contains(fmt.Sprint(s.Status("app")[0].Err), text)
	})
	if shop.received("hidden") > 0 {
		t.Fatal("an excluded value was delivered")
	}
}

func TestMistypedExclusionHoldsDelivery(t *testing.T) {
	for _, option := range []string{"exclude-column=orders.not", "exclude-column=order.note", "exclude-column=*.not",
		"exclude-table=order"} {
		t.Run(option, func(t *testing.T) {
			_, m, shop, receiver := newSetup(t, hiddenRows)
			s, _ := send(t, m, receiver+"&from=start&"+option)
			wantHeld(t, s, shop, option+" matches nothing")
		})
	}
}

// TestMigrationHoldsDelivery checks that a rename cannot leak a table or column that a webhook is configured
// not to receive. After the rename, lsnode must stop sending to the webhook and reject requests to resend
// tables. It must resume once the configuration excludes the new name.
func TestMigrationHoldsDelivery(t *testing.T) {
	const rebuild = `CREATE TABLE sales(id INTEGER PRIMARY KEY, status, note, x); INSERT INTO sales SELECT *, 1 FROM orders;
		DROP TABLE orders`
	for _, c := range []struct{ option, name, migration, newName string }{
		{"exclude-column", "orders.note", rebuild, "sales.note"},
		{"exclude-column", "orders.note", "ALTER TABLE orders RENAME note TO remark", "orders.remark"},
		{"exclude-column", "*.note", "ALTER TABLE orders RENAME note TO remark", "*.remark"},
		{"exclude-table", "orders", "ALTER TABLE orders RENAME TO sales", "sales"},
	} {
		t.Run(c.newName, func(t *testing.T) {
			w, m, shop, receiver := newSetup(t, hiddenRows)
			s, end := send(t, m, receiver+"&from=start&"+c.option+"="+c.name)
			testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
			w.Commit(c.migration, false)
			wantHeld(t, s, shop, errExclusion.Error())
			if err := s.Backfill(t.Context(), shopApp, []string{"loose"}); !errors.Is(err, errExclusion) {
				t.Errorf("backfill during the hold: %v", err)
			}
			end()
			w.Commit("INSERT INTO loose VALUES('resumed')", false)
			send(t, m, fmt.Sprintf("%s&from=start&%s-if-exists=%s&%[2]s=%[4]s", receiver, c.option, c.name, c.newName))
			testenv.Eventually(t, "delivery to resume", func() bool { return shop.received("resumed") > 0 })
			if shop.received("hidden") > 0 {
				t.Error("an excluded value was delivered")
			}
		})
	}
}

// TestRenameDuringSnapshotHoldsDelivery sends a table's existing rows to a webhook, with one column excluded.
// The column is renamed just before the rows are sent, so no rename event is delivered. Delivery must still
// pause, or the column would leak under its new name.
func TestRenameDuringSnapshotHoldsDelivery(t *testing.T) {
	w, m, shop, receiver := newSetup(t, hiddenRows)
	started, renamed := make(chan struct{}, 1), make(chan struct{})
	shop.mu.Lock()
	shop.respond = func(http.ResponseWriter) int {
		select {
		case started <- struct{}{}:
		default:
		}
		select {
		case <-renamed:
		case <-t.Context().Done():
		}
		return 200
	}
	shop.mu.Unlock()
	s, _ := send(t, m, receiver+"&from=start&exclude-column=orders.note")
	testenv.Eventually(t, "the begin event", func() bool { return len(started) > 0 })
	w.Commit("ALTER TABLE orders RENAME note TO remark", false)
	testenv.Eventually(t, "the change log", func() bool { return m.feed.State().At == w.At() })
	close(renamed)
	wantHeld(t, s, shop, "exclude-column=orders.note matches nothing")
}

func TestMissingSelectedTableWarns(t *testing.T) {
	w, m, _, receiver := newSetup(t, hiddenRows)
	s, _ := send(t, m, receiver+"&from=start&table=later&table=loose")
	testenv.Eventually(t, "a warning", func() bool { return strings.Contains(s.Status("app")[0].Warning, "table=later matches") })
	w.Commit("CREATE TABLE later(v)", false)
	testenv.Eventually(t, "the warning to end", func() bool { return s.Status("app")[0].Warning == "" })
}

func TestHoldEndsWhenTableIsCreated(t *testing.T) {
	w, m, shop, receiver := newSetup(t, "INSERT INTO loose VALUES('public')")
	s, _ := send(t, m, receiver+"&from=start&exclude-table=later")
	wantHeld(t, s, shop, "exclude-table=later matches nothing")
	w.Commit("CREATE TABLE later(v)", false)
	testenv.Eventually(t, "the rows", func() bool { return shop.received("public") > 0 && s.Status("app")[0].Err == nil })
}
