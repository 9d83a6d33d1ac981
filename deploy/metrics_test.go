package deploy

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/lsnode/lsnode/testcluster"
)

// waitTimeout limits the wait for the nodes to start and for their metrics to appear. It allows for a busy
// machine.
const waitTimeout = 5 * time.Minute

// dashboard is the subset of Grafana's dashboard format that the tests need.
type dashboard struct {
	Panels []struct {
		ID      int    `json:"id"`
		Type    string `json:"type"`
		Title   string `json:"title"`
		Targets []struct {
			Expr string `json:"expr"`
		} `json:"targets"`
	} `json:"panels"`
	Annotations struct {
		List []struct {
			Expr string `json:"expr"`
		} `json:"list"`
	} `json:"annotations"`
}

// expressions returns the dashboard's PromQL expressions, with sample values substituted for its variables.
func expressions(t *testing.T) (all []string) {
	t.Helper()
	var d dashboard
	if err := json.Unmarshal([]byte(read(t, "grafana.json")), &d); err != nil {
		t.Fatal(err)
	}
	seen := map[int]bool{}
	for _, p := range d.Panels {
		if seen[p.ID] || p.Title == "" || (p.Type == "row") != (len(p.Targets) == 0) {
			t.Errorf("panel %d, %q, of type %q has %d expressions", p.ID, p.Title, p.Type, len(p.Targets))
		}
		seen[p.ID] = true
		for _, target := range p.Targets {
			all = append(all, target.Expr)
		}
	}
	for _, a := range d.Annotations.List {
		all = append(all, a.Expr)
	}
	replace := strings.NewReplacer("$__rate_interval", "1m", "$cluster", "c", "$database", ".*")
	for i := range all {
		all[i] = replace.Replace(all[i])
	}
	return all
}

// Real nodes export every metric that the dashboard and alerts use, and their lsnode_* metrics pass promlint.
func TestMetricsAreThere(t *testing.T) {
	asked := check(t, strings.Join(expressions(t), "\n"), "expressions") + check(t, "", "rules", "alerts.yml")
	wanted := strings.Fields(asked)
	if len(wanted) < 50 {
		t.Fatalf("only %d metrics are named: %v", len(wanted), wanted)
	}
	// Only a cluster with a certificate has these. TestClusterCertificate in testcluster/frontends fires their alert.
	wanted = slices.DeleteFunc(wanted, func(name string) bool { return strings.HasPrefix(name, "lsnode_certificate_") })
	addresses := startNodes(t)
	output := make([]string, len(addresses))
	missing := wanted
	for end := time.Now().Add(waitTimeout); len(missing) > 0 || slices.Contains(output, ""); time.Sleep(100 * time.Millisecond) {
		have := map[string]bool{"up": true} // Prometheus itself generates the "up" metric.
		for i, address := range addresses {
			output[i] = scrape(t, address)
			for line := range strings.Lines(output[i]) {
				have[line[:strings.IndexAny(line, "{ \n")]] = true
			}
		}
		missing = slices.DeleteFunc(slices.Clone(wanted), func(name string) bool { return have[name] })
		if time.Now().After(end) {
			t.Fatalf("no node has %v", missing)
		}
	}
	for _, text := range output {
		problems, err := promlint.New(strings.NewReader(text)).Lint()
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range problems {
			if strings.HasPrefix(p.Metric, "lsnode_") {
				t.Errorf("%s: %s", p.Metric, p.Text)
			}
		}
	}
}

// The deploycheck helper program must extract exactly the metric names from a PromQL expression, without label
// names or values. Another test uses it to check that lsnode exports every metric on the dashboard.
func TestExpressionsNameMetrics(t *testing.T) {
	got := strings.Fields(check(t, "rate(lsnode_a_total[1m]) / on (instance) group_left lsnode_b{x=\"lsnode_c\"}\nhistogram_quantile(0.5, lsnode_d_bucket)", "expressions"))
	if want := []string{"lsnode_a_total", "lsnode_b", "lsnode_d_bucket"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func scrape(t *testing.T, address string) string {
	t.Helper()
	resp, err := http.Get("http://" + address + "/metrics")
	if err != nil {
		return "" // the node is not listening yet
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(bufio.NewReader(resp.Body))
	if err != nil {
		t.Fatal(err)
	}
	return string(body)
}

// startNodes starts a primary and a follower that archive to two directories and have a sink, and returns the
// nodes' HTTP addresses.
func startNodes(t *testing.T) (addresses []string) {
	t.Helper()
	binary, err := lsnode()
	if err != nil {
		t.Fatal(err)
	}
	sink := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(sink.Close)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("whsec_"+strings.Repeat("abcd", 10)), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := testcluster.New(testcluster.Options{Binary: binary, Dir: t.TempDir(), Size: 2, Args: []string{"--exec", "exec sleep 1000", "--archive", "file://" + t.TempDir(), "--archive", "file://" + t.TempDir(),
		"--changes", "*", "--changes-to", "crm=" + sink.URL + "/#secret=" + secret}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(c.Logs(8 << 10))
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := c.Start(ctx); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		addresses = append(addresses, n.HTTP)
	}
	return addresses
}
