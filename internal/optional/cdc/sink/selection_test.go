package sink

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestAddedSince(t *testing.T) {
	long := "table=" + strings.Repeat("x", maxSelectionLen)
	for _, c := range [][3]string{
		{"table=a&table=b", "table=B&table=a", "[] [] true"},
		{"table=a", "table=a&table=b", "[] [b] true"},
		{"", "table=a", "[] [] true"},
		{"table=a", "", "[] [] false"},
		{"exclude-table=a&exclude-table=b", "exclude-table=b", "[] [a] true"},
		{"exclude-table=a", "table=b", "[] [] true"},
		{"exclude-column=a.x", "", "[a] [] true"},
		{"exclude-column=a.x", "exclude-column=*.x", "[] [] true"},
		{"exclude-column=*.x", "exclude-column=a.x", "[] [] false"},
		{"column=a.x", "column=a.x&column=a.y&column=b.z", "[a] [b] true"},
		{"column=a.x&column=a.y", "column=A.Y", "[] [] true"},
		{"column=a.x", "table=a", "[a] [] true"},
		{"column=a.x", "", "[] [] false"},
		{"table=a", "column=a.x", "[] [] true"},
		{"exclude-column=a.x", "column=a.x", "[a] [] true"},
		{long, long, "[] [] true"},
		{long, long + "&table=b", "[] [] false"},
	} {
		parse := func(options string) selection {
			r, err := ParseReceiver("s=nats://h/s#" + options)
			testenv.Must(t, err)
			return r.selection
		}
		if got := fmt.Sprint(parse(c[1]).addedSince(parse(c[0]).String())); got != c[2] {
			t.Errorf("from %.40q to %.40q: %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

// TestExclusion checks that a webhook never sees the values of excluded tables and columns, even if a column is
// renamed.
//
// Once the exclusions are removed, the webhook must get those values. It must not get a second "begin" event,
// which would make it discard all its data.
func TestExclusion(t *testing.T) {
	w, m, shop, receiver := newSetup(t, "INSERT INTO orders VALUES(1,'open','hidden'); INSERT INTO loose VALUES('hidden')")
	receiver += "&from=start"
	s, end := send(t, m, receiver+"&exclude-table=LOOSE&exclude-column=orders.Note")
	testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
	w.Commit("ALTER TABLE orders ADD COLUMN extra", false)
	w.Commit("UPDATE orders SET status='paid', note='hidden too'; INSERT INTO loose VALUES('hidden')", false)
	w.Commit("ALTER TABLE orders RENAME note TO remark", false)
	w.Commit("UPDATE orders SET status='sent'", false)
	testenv.Eventually(t, "an error", func() bool { return strings.Contains(fmt.Sprint(s.Status("app")[0].Err), "renamed to orders.remark") })
	end()
	if shop.received("hidden") > 0 || shop.received(`"note"`) > 0 || shop.received(`"paid"`) != 1 {
		t.Fatalf("received:\n%s", strings.Join(shop.copy.Stream, "\n"))
	}
	send(t, m, receiver)
	testenv.Eventually(t, "the backfill", func() bool { return shop.received(" complete ") == 2 && shop.matches(w) })
	if n := shop.received(" begin "); n != 1 {
		t.Errorf("%d begin events", n)
	}
}

func TestExcludedKeyBlocksDelivery(t *testing.T) {
	_, m, shop, receiver := newSetup(t, "INSERT INTO named VALUES('hidden',1)")
	s, _ := send(t, m, receiver+"&exclude-column=*.name")
	testenv.Eventually(t, "an error", func() bool { return strings.Contains(fmt.Sprint(s.Status("app")[0].Err), "part of the key") })
	if shop.received("hidden") > 0 {
		t.Error("the key was delivered")
	}
}

// A receiver gets all rows of a table when the table is added to its options, and again on each call to
// Backfill. A requested backfill survives a change of primary.
func TestBackfill(t *testing.T) {
	_, m, shop, receiver := newSetup(t, "INSERT INTO orders VALUES(1,'order',2); INSERT INTO loose VALUES('added')")
	receiver += "&from=start&table=orders"
	_, end := send(t, m, receiver)
	testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
	end()
	receiver += "&table=loose"
	s, end := send(t, m, receiver)
	testenv.Eventually(t, "the added table", func() bool { return shop.received(" complete ") == 2 })
	testenv.Must(t, s.Backfill(t.Context(), shopApp, []string{"loose"}))
	testenv.Eventually(t, "the requested table", func() bool { return shop.received(" complete ") == 3 })
	for pair, table := range map[Pair]string{shopApp: "named", {"other", "app"}: "loose"} {
		if err := s.Backfill(t.Context(), pair, []string{table}); !errors.Is(err, ErrBackfill) {
			t.Errorf("%v, %s: %v", pair, table, err)
		}
	}
	testenv.Must(t, s.Backfill(t.Context(), shopApp, []string{"loose"}))
	m.setSaveError(errDead)
	end()
	m.setSaveError(nil)
	send(t, m, receiver)
	testenv.Eventually(t, "the next primary", func() bool { return shop.received(" complete ") == 4 })
	for text, want := range map[string]int{" begin ": 1, `"order"`: 1, `"added"`: 3} {
		if n := shop.received(text); n != want {
			t.Errorf("received %s %d times, want %d", text, n, want)
		}
	}
}

// A backfill, whether requested or caused by removing an exclusion, delivers the table's pending changes too.
func TestBackfillKeepsPendingChanges(t *testing.T) {
	for _, requested := range []bool{true, false} {
		w, m, shop, receiver := newSetup(t, "")
		receiver += "&from=start"
		s, end := send(t, m, receiver+"&exclude-column=orders.note")
		testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == 1 })
		shop.setResponse(func(http.ResponseWriter) int { return 503 })
		for _, script := range []string{"INSERT INTO loose VALUES(1)", "INSERT INTO orders VALUES(1,'brief',2)", "DELETE FROM orders"} {
			w.Commit(script, false)
		}
		testenv.Eventually(t, "the change log", func() bool { return m.feed.State().At == w.At() })
		if requested {
			testenv.Must(t, s.Backfill(t.Context(), shopApp, []string{"orders"}))
		} else {
			end()
			send(t, m, receiver)
		}
		shop.setResponse(accept)
		testenv.Eventually(t, "the backfill", func() bool { return shop.received(" complete ") > 1 && shop.matches(w) })
		if changes, begins := shop.received("brief"), shop.received(" begin "); changes != 2 || begins != 1 {
			t.Errorf("requested %t: %d changes of the row and %d begin events", requested, changes, begins)
		}
	}
}

// A requested backfill never turns into a snapshot of all tables.
func TestBackfillOfManyTables(t *testing.T) {
	var tables []string
	for i := range 40 {
		tables = append(tables, fmt.Sprint("customer_addresses", i))
	}
	at := offset{id: walstream.Position{Epoch: 1, TXID: 2, Checksum: walstream.ChecksumFlag}.Bookmark(), tag: newTag()}
	if next, err := at.withBackfill(tables[:15], nil); err != nil || !strings.HasPrefix(next.id, at.id) {
		t.Errorf("15 tables: %v, %v", next, err)
	}
	if next, err := at.withBackfill(tables, nil); err == nil {
		t.Errorf("40 tables: %v", next)
	}
}
