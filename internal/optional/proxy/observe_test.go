package proxy

import (
	"net/http"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/proxy/traffic"
)

func TestTrafficCountsEachRequestWhereItEntersAndWhereItIsServed(t *testing.T) {
	w := newFakeCluster(t, Rules{Hold: 50 * time.Millisecond}, func(*fakeNode) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(map[string]int{"/": 200, "/missing": 404, "/login": 500}[r.URL.Path])
		}
	})
	for _, path := range []string{"/", "/missing", "/login"} {
		w.client().do("n2", "POST", path, "")
	}
	w.client().do("n2", "GET", "/", "")
	w.elect("")
	w.client().do("n3", "POST", "/", "")
	for name, want := range map[string][2]traffic.Counts{
		"n1": {{}, {traffic.Succeeded: 2, traffic.ServerError: 1}},
		"n2": {{traffic.Succeeded: 3, traffic.ServerError: 1}, {traffic.Succeeded: 1}},
		"n3": {{traffic.Held: 1, traffic.Failed: 1}, {}},
	} {
		counted := w.node(name).proxy.cfg.Traffic
		if got := [2]traffic.Counts{counted.Clients.Totals(), counted.Local.Totals()}; got != want {
			t.Errorf("%s: the counts of clients and of the application are %v, want %v", name, got, want)
		}
	}
}
