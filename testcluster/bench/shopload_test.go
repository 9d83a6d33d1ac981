package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestShopLoadChecksEachConfirmedOrder(t *testing.T) {
	for _, test := range []struct {
		name        string
		storesFirst string // the server stores these IDs for order 1
		want        string
	}{
		{"stored", "1", ""},
		{"lost", "", "order 1 was confirmed, but is not stored"},
		{"stored under another ID", "0", "order 1 was confirmed, but is not stored"},
		{"stored twice", "1\n1", "orders are stored, but"},
	} {
		t.Run(test.name, func(t *testing.T) {
			var mu sync.Mutex
			var stored []string
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				id, isOrder := strings.CutPrefix(r.URL.Path, "/orders/")
				if !isOrder {
					fmt.Fprintln(w, "recent orders: none")
					return
				}
				fmt.Fprintf(w, "order %s confirmed\n", id)
				if id == "1" {
					id = test.storesFirst
				}
				mu.Lock()
				defer mu.Unlock()
				stored = append(stored, id)
			}))
			defer server.Close()
			var load shopLoad
			var wantOrders int64
			for attempt := 0; wantOrders == 0 && attempt < 100; attempt++ { // a busy machine may need several
				requests, _, err := load.run(t.Context(), server.Listener.Addr().String(), 10, 20*time.Millisecond)
				testenv.Must(t, err)
				wantOrders = requests / 10
			}
			mu.Lock()
			defer mu.Unlock()
			if got := int64(len(load.confirmed)); got != wantOrders {
				t.Errorf("got %d orders, want %d", got, wantOrders)
			}
			err := load.check(strings.Join(stored, "\n"))
			if (err == nil) != (test.want == "") || !strings.Contains(fmt.Sprint(err), test.want) {
				t.Errorf("got %v, want %q", err, test.want)
			}
		})
	}
}

func TestShopCheckNoticesADeletedOrder(t *testing.T) {
	if !testenv.Long() {
		t.Skip("builds the shop: LSNODE_LONG=1 runs it")
	}
	testenv.Tool(t, "nginx")
	t.Chdir("../..")
	s := &shops{b: &bench{dir: t.TempDir(), part: "site", built: map[string]string{}}}
	defer func() { testenv.Must(t, s.close()) }()
	testenv.Must(t, s.install(t.Context()))
	testenv.Must(t, s.startPlain(t.Context()))
	plain := s.all[0]
	_, _, err := plain.load.run(t.Context(), plain.address, 100, time.Second)
	testenv.Must(t, err)
	testenv.Must(t, plain.checkOrders(t.Context()))

	testenv.Must(t, execScript(s.b.partPath("plain.db"), "DELETE FROM orders WHERE id = 1"))
	if err := plain.checkOrders(t.Context()); err == nil || !strings.Contains(err.Error(), "order 1 was confirmed") {
		t.Errorf("got %v, want an error about order 1", err)
	}
}
