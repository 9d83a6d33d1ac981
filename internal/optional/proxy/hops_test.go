package proxy

import (
	"fmt"
	"net/http"
	"strconv"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestOnlyTheThirdPassIsALoop(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(n *fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			if calls, _ := strconv.Atoi(r.URL.RawQuery); calls > 0 {
				call, _ := http.NewRequest(r.Method, fmt.Sprint(n.front.URL, "?", calls-1), nil)
				call.Header.Set(headerVia, r.Header.Get(headerVia)) // keeps only the first line
				rw.WriteHeader(n.w.client().send(call).code)
			}
		}
	})
	for _, method := range []string{"GET", "POST"} {
		w.client().do("n2", method, "/?1", "").want(t, http.StatusOK, "")
		w.client().do("n2", method, "/?2", "").want(t, http.StatusLoopDetected, "")
	}
}

func TestH2CIsNotOffered(t *testing.T) {
	w := newFakeCluster(t, Rules{}, func(*fakeNode) http.HandlerFunc {
		return func(rw http.ResponseWriter, r *http.Request) {
			fmt.Fprint(rw, r.Header["Upgrade"], r.Header["Http2-Settings"])
		}
	})
	for offer, want := range map[string]string{"h2c": "[] []", "H2C, websocket": "[websocket] []"} {
		for _, method := range []string{"GET", "POST"} {
			r, err := http.NewRequest(method, w.node("n2").front.URL, nil)
			testenv.Must(t, err)
			r.Header = http.Header{"Connection": {"upgrade"}, "Upgrade": {offer}, "Http2-Settings": {"AAMAAABk"}}
			w.client().send(r).want(t, http.StatusOK, want)
		}
	}
}
