package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

func TestStatusShowsEachProxysRequestsAndSumsManyReplicas(t *testing.T) {
	t.Parallel()
	st := api.Status{Node: "n0"}
	expect := func(want string) {
		t.Helper()
		var b strings.Builder
		if err := writeStatus(&b, false, st); err != nil {
			t.Fatal(err)
		}
		if _, table, _ := strings.Cut(b.String(), "last five minutes:"); strings.Join(strings.Fields(table), " ") != want {
			t.Errorf("want the table %q in\n%s", want, &b)
		}
	}
	add := func(count int) {
		for range count {
			name := fmt.Sprint("n", len(st.Nodes))
			st.Nodes = append(st.Nodes, api.Node{Name: name, ReadReplica: name != "n1"})
			st.Proxies = append(st.Proxies, api.ProxyTraffic{Node: name, Listen: ":80", Succeeded: 40, ServerErrors: 3, Held: 2, Failed: 1})
		}
	}
	expect("")
	const hosts = "PROXY NODE SUCCEEDED 5XX HELD FAILED :80 n0 40 3 2 1 :80 n1 40 3 2 1"
	add(2)
	expect(hosts)
	add(10)
	expect(hosts + " - other read replicas 400 30 20 10")
}

func TestWatchDoesNotRepeatTheStatusForEachRequest(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	v := appendView{w: &out, json: true}
	for requests := range int64(3) {
		if err := v.show(api.Status{Proxies: []api.ProxyTraffic{{Succeeded: requests}}}); err != nil {
			t.Fatal(err)
		}
	}
	if lines := strings.Count(out.String(), "\n"); lines != 1 {
		t.Errorf("%d lines, want 1", lines)
	}
}
