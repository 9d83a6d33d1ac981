package chaos

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// natsEnv is the environment variable that makes the test binary serve NATS at the address in its first
// argument.
const natsEnv = "LSNODE_CHAOS_TEST_NATS"

func TestMain(m *testing.M) {
	switch {
	case os.Getenv(app.EnvName) != "":
		os.Exit(app.Main(os.Args[1:], os.Stdout, os.Stderr))
	case os.Getenv(natsEnv) != "":
		ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
		defer stop()
		if err := ServeNATS(ctx, os.Args[1]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// shortRuns is the sample of workloads and faults that .ci/run checks.
var shortRuns = []string{"bank/kill-host/three", "sync/cut-primary/three", "databases/stop-primary/three",
	"checkpoints/full-follower/three", "register/several/three", "sql/terminate/three"}

// longRuns is the size of the long tier's sample. The command in directory run executes every combination.
const longRuns = 60

// TestChaos runs shortRuns if LSNODE_CI=1, or a new sample of all combinations if LSNODE_LONG=1.
func TestChaos(t *testing.T) {
	testenv.Extended(t, "keeps clusters under load")
	if why := testcluster.NetworkMissing(); why != "" {
		testenv.Missing(t, testenv.Root, "%s", why)
	}
	testenv.Tool(t, "sqlite3", "python3")
	apps, err := app.Self()
	if err != nil {
		t.Fatal(err)
	}
	o := Options{Apps: apps, NATS: []string{"env", natsEnv + "=1", apps.Path}, Dir: t.TempDir(), Span: time.Second}
	if o.Binary, err = testcluster.Build(t.Context(), "../.."); err != nil {
		t.Fatal(err)
	}
	seed := testenv.Seed(t)
	var plans []Plan
	for i, only := range shortRuns {
		one, err := Plans(seed+uint64(i), 1, only)
		if err != nil {
			t.Fatal(err)
		}
		plans = append(plans, one...)
	}
	o.RateDivisor = 5
	if testenv.Long() {
		o.RateDivisor = 1
		if plans, err = Plans(seed, longRuns, ""); err != nil {
			t.Fatal(err)
		}
	}
	if NeedsS3(plans) {
		if o.S3, err = s3server.Build(t.Context(), "../.."); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	var results []Result
	for _, p := range plans {
		r, err := Run(t.Context(), o, p)
		if err != nil {
			t.Fatal(err)
		}
		results = append(results, r)
		for _, problem := range r.Problems {
			t.Errorf("%s, seed %d: %s", p, p.Seed, problem)
		}
		if len(r.Problems) > 0 {
			t.Log(logs(r.Dir))
		}
	}
	var table strings.Builder
	if err := Summarise(seed, time.Since(began), results).Print(&table); err != nil {
		t.Fatal(err)
	}
	t.Logf("\n%s", &table)
}

// logs returns the tail of each node's log in a run's directory.
func logs(dir string) string {
	var b strings.Builder
	files, _ := filepath.Glob(filepath.Join(dir, "n*", "lsnode.log"))
	for _, file := range files {
		n := testcluster.NewNode(testcluster.NodeConfig{LogFile: file})
		fmt.Fprintf(&b, "---- log of %s\n%s\n", filepath.Base(filepath.Dir(file)), n.LogTail(12<<10))
	}
	return b.String()
}

func TestPlans(t *testing.T) {
	all, err := Plans(7, 0, "")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range faults {
		if !slices.ContainsFunc(all, func(p Plan) bool { return p.Fault == f.name }) {
			t.Errorf("no topology has the fault %s", f.name)
		}
	}
	for _, topology := range topologies {
		for name := range strings.SplitSeq(topology.faults, ",") {
			if !slices.ContainsFunc(faults, func(f fault) bool { return f.in(name) }) {
				t.Errorf("topology %s lists the unknown fault %q", topology.name, name)
			}
		}
	}
	if files, err := Plans(7, 0, "bank/files/archive,witness"); err != nil || len(files) < 18 || len(files)%2 != 0 {
		t.Errorf("file faults on two hosts: %v, %v", files, err)
	}
	seen := map[string]bool{}
	for _, p := range all {
		if seen[p.String()] {
			t.Errorf("%s comes twice", p)
		}
		seen[p.String()] = true
	}
	again, err := Plans(7, 0, "")
	if err != nil || fmt.Sprint(again) != fmt.Sprint(all) {
		t.Errorf("the same seed planned otherwise: %v", err)
	}
	some, err := Plans(7, 5, "bank,sync/slow")
	if err != nil || len(some) != 5 {
		t.Fatalf("%v, %v", some, err)
	}
	for _, p := range some {
		if p.Fault != "slow" || (p.Workload != "bank" && p.Workload != "sync") {
			t.Errorf("planned %s", p)
		}
	}
	if _, err := Plans(7, 0, "bank/nonsense"); err == nil || !strings.Contains(err.Error(), "kill-primary") {
		t.Errorf("a fault that is not there: %v", err)
	}
}
