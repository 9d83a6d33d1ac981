package proxy

import (
	"net/http"
	"testing"
)

// A redirect is the usual response to a form, and claims success.
func TestUnconfirmedRedirectIsWithheld(t *testing.T) {
	w := newFakeCluster(t, Rules{Sync: true}, func(n *fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			n.set(n.at() + 1)
			http.Redirect(rw, r, "/saved", http.StatusSeeOther)
		}
	})
	w.loseMajority()
	for _, node := range []string{"n1", "n2"} {
		wantStatus(t, request(t, w.node(node).front.URL, "POST / HTTP/1.1", "").in, 502)
	}
}
