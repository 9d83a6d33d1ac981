//go:build linux && cgo

package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/node"
)

func hostApp(t *testing.T, system, home string) *app {
	return &app{ctx: t.Context(), out: new(bytes.Buffer), err: new(bytes.Buffer), settings: &settings{environ: []string{"HOME=" + home}},
		installed: installation{dataDir: system}}
}

// configOf returns the node's configuration for a command line, with its defaults.
func configOf(t *testing.T, a *app, args string) node.Config {
	t.Helper()
	_, parsed, err := a.parse(strings.Fields(args))
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := parsed.node(a)
	if err == nil {
		cfg, err = cfg.WithDefaults()
	}
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// The test is serial, because nodeRunsIn counts any file lock of this process.
func TestNodeAndCommandsAgreeOnTheDataDirectory(t *testing.T) {
	home := t.TempDir()
	creatable := filepath.Join(t.TempDir(), "lsnode")
	unusable := filepath.Join(writeFile(t, filepath.Join(home, "file"), ""), "lsnode") // also for root
	for _, tt := range [][2]string{{creatable, creatable}, {unusable, filepath.Join(home, ".local/state/lsnode")}} {
		system, want := tt[0], tt[1]
		if got := configOf(t, hostApp(t, system, home), "run --db a.db").DataDir; got != want {
			t.Fatalf("with %s, the node uses %s", system, got)
		}
		lock, err := identity.Acquire(want, "a node that is joining")
		if err != nil {
			t.Fatal(err)
		}
		a := hostApp(t, system, home)
		if a.main([]string{"status"}); !strings.Contains(a.err.(*bytes.Buffer).String(), "the node of "+want+" is running") {
			t.Errorf("status says: %s", a.err)
		}
		if err := lock.Release(); err != nil || nodeRunsIn(want) {
			t.Errorf("the node still counts as running: %v", err)
		}
	}
}

func TestBareRunCreatesNothing(t *testing.T) {
	t.Parallel()
	system := filepath.Join(t.TempDir(), "lsnode")
	a := hostApp(t, system, t.TempDir())
	code := a.main([]string{"run"})
	if _, err := os.Stat(system); code != 2 || err == nil {
		t.Errorf("status %d, data directory: %v", code, err)
	}
}

func TestExecOnDefaultsToPrimaryBehindAProxy(t *testing.T) {
	t.Parallel()
	const proxied = " --proxy :80=localhost:3000"
	for args, want := range map[string]string{
		"run --exec x":           "always",
		"run --exec x" + proxied: "primary",
		"run" + proxied:          "primary",

		"run --proxy-replica-paths /" + proxied:                   "always",
		"run --proxy-replica-paths=" + proxied:                    "primary",
		"run --proxy-passthrough /static/*" + proxied:             "primary",
		"run --exec-on always" + proxied:                          "always",
		"run --exec-on primary --proxy-replica-paths /" + proxied: "primary",

		"join --peers a --no-promote" + proxied:                 "primary",
		"join --peers a --nonvoter" + proxied:                   "always",
		"join --peers a --ephemeral" + proxied:                  "always",
		"join --peers a --nonvoter --exec-on primary" + proxied: "primary",
	} {
		if got := configOf(t, hostApp(t, "/d", ""), args).ExecOn; got != want {
			t.Errorf("%s: --exec-on is %s, want %s", args, got, want)
		}
	}
}

func TestNodeDefaults(t *testing.T) {
	t.Parallel()
	of := func(args string) node.Config { return configOf(t, hostApp(t, "/d", ""), args) }
	got := of("join --peers a,b:1,10.0.0.1,::1,[::2],[::3]:1,dns:c,dns:d:1,srv:e").Peers
	want := []string{"a:7400", "b:1", "10.0.0.1:7400", "[::1]:7400", "[::2]:7400", "[::3]:1", "dns:c:7400", "dns:d:1", "srv:e"}
	if !slices.Equal(got, want) {
		t.Errorf("peers %q", got)
	}
	const both = "run --exec x --proxy :80=localhost:3000"
	for args, want := range map[string]string{both: "promote", both + " --exec-restart auto": "auto", both + " --exec-restart never": "never", "run --exec x": "never"} {
		if got := of(args).ExecRestart; got != want {
			t.Errorf("%s: --exec-restart %s", args, got)
		}
	}
	for args, want := range map[string]bool{"run": false, "run --archive off": true, "run --archive=": true, "run --archive= --archive s3://b": false} {
		if of(args).NoArchive != want {
			t.Errorf("%s: want NoArchive %v", args, want)
		}
	}
	if !of("join --peers a --bootstrap-expect 3 --adopt-archive").Adopt || of("join --peers a --adopt-archive").Adopt {
		t.Error("join must adopt an archive only when it bootstraps")
	}
}
