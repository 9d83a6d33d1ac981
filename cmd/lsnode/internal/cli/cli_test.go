package cli

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node"
)

// outcome is the exit status and output of an in-process run of lsnode.
type outcome struct {
	code     int
	out, err string
	config   *node.Config // the configuration passed to runNode; nil if no node was run
}

// call runs the lsnode command in process, with environ as its "KEY=value" environment. A command such as "run"
// starts no real node: a stub records the node's configuration and returns runErr.
func call(t *testing.T, environ []string, runErr error, args ...string) outcome {
	t.Helper()
	return callWithInput(t, "", environ, runErr, args...)
}

// callWithInput runs lsnode in process, with answers as its standard input. A stub that returns runErr
// replaces the node.
func callWithInput(t *testing.T, answers string, environ []string, runErr error, args ...string) outcome {
	t.Helper()
	var o outcome
	var out, errOut bytes.Buffer
	a := &app{ctx: t.Context(), in: strings.NewReader(answers), out: &out, err: &errOut, settings: &settings{environ: environ}}
	a.runNode = func(_ context.Context, cfg node.Config) error {
		o.config = &cfg
		return runErr
	}
	o.code = a.main(args)
	o.out, o.err = out.String(), errOut.String()
	return o
}

func writeFile(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// Without --name a node is named after the host, and errors use that name.
func TestNameInError(t *testing.T) {
	t.Parallel()
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	got := call(t, nil, errors.New("no disk"), "run", "--data-dir", t.TempDir(), "--db", "a.db")
	if want := "run node " + host + ": no disk"; got.code != 1 || !strings.Contains(got.err, want) {
		t.Errorf("%+v, want %s", got, want)
	}
}

func TestExitStatus(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	missing := filepath.Join(dir, "missing")
	tests := []struct {
		args string
		code int
		err  string // expected substring of standard error
	}{
		{"--help", 0, ""},
		{"run --help", 0, ""},
		{"wait --help", 0, ""}, // --help works although required arguments are missing
		{"version", 0, ""},
		{"run --data-dir d --name n1", 0, `"msg":"stopped"`},
		{"join --data-dir d --name n1 --peers n2:7400", 0, `"msg":"stopped"`},
		{"", 2, "Common commands:"},
		{"statsu", 2, `unexpected argument statsu, did you mean "status"?`},
		{"quaranteen", 2, `unexpected argument quaranteen; did you mean "quarantine"?`},
		{"archive verify", 2, "unexpected argument verify\n"},
		{"drill --http 127.0.0.1:1", 2, "--switchover or --kill"},
		{"run --data-dir d --name n1 --log-level WARN --timing LAN", 0, ""},
		{"restore app", 2, "missing flags: --output=PATH"},
		{"run extra --data-dir d", 2, "unexpected argument extra"},
		{"run --data-dri d", 2, `unknown flag --data-dri, did you mean`},
		{"run --data-dir d --archive s3://b/p?conditional-writes=false --archive-votes", 2, "this archive cannot vote"},
		{"run --data-dir d --adopt-archive", 2, "--adopt-archive requires --archive"},
		{"run", 2, "no data directory specified"},
		{"run --data-dir d --timing fast", 2, `--timing must be one of "auto","lan","wan" but got "fast"`},
		{"run --data-dir d --log-level loud", 2, "--log-level must be one of"},
		{"run --data-dir d --file-mode 0888", 2, "--file-mode: expected permission bits in octal, such as 0660"},
		{"run --data-dir d --file-mode 0755", 2, "--file-mode 0755"},
		{"run --data-dir d --peers n2:7400", 2, `unknown flag --peers; to form a cluster with other nodes, use "lsnode join"`},
		{"run --data-dir d --bootstrap-expect=3", 2, `use "lsnode join"`},
		{"restore app -o " + missing, 2, "no archive specified for database app"},
		{"restore app --follow -o " + missing, 2, "no archive specified for database app"},
		{"restore /srv/app/app.db --archive file://" + missing + " -o " + missing, 2, "pass its name instead of its path"},
		{"archive list app", 2, "no archive specified for database app"},
		{"run --data-dir d --db a/app.db --db b/app.db", 2, `have the same name, "app"`},
		{"run --data-dir d --db main=", 2, "path is missing"},
		{"run --data-dir d --token t --token-file f", 2, "--token and --token-file cannot be used together"},
		{"run --data-dir d --config " + missing, 2, "read configuration: open " + missing + ": no such file or directory"},
		{"run --data-dir d --token-file " + missing, 1, "read token: open " + missing},
		{"join --data-dir d", 2, "join needs --peers HOST:PORT"},
		{"join --data-dir d --peers 7400", 2, `peer "7400": expected HOST:PORT`},
		{"status --data-dir " + dir, 1, "find the node of data directory " + dir},
		{"status --http 7480", 2, `invalid address "7480": expected HOST:PORT`},
		{"wait app", 2, `expected "<bookmark>"`},
		{"wait app lsb1-xyz", 2, "not a bookmark"},
		{"wait app lsb1-xyz --timeout soon", 2, "--timeout"},
		{"remove", 2, `expected "<node> ..."`},
		{"switchover", 2, "this command needs the cluster token; pass --data-dir of a local node, --token-file"},
		{"leave --http 127.0.0.1:1", 2, "this command needs the cluster token"},
		{"switchover --http 127.0.0.1:1 --data-dir " + dir, 1, dir + " is not a node's data directory"},
		{"release", 2, `expected "<path> ..."`},
		{"release " + missing, 1, "open database " + missing + ": it does not exist"},
	}
	for _, tt := range tests {
		t.Run(tt.args, func(t *testing.T) {
			got := call(t, nil, nil, strings.Fields(tt.args)...)
			if got.code != tt.code || !strings.Contains(got.err, tt.err) {
				t.Errorf("exit status %d, want %d; stderr %q, want %q in it", got.code, tt.code, got.err, tt.err)
			}
			if tt.code != 0 && got.out != "" {
				t.Errorf("stdout %q", got.out)
			}
			if tt.code == 2 && !strings.Contains(got.err, `--help" for usage`) {
				t.Errorf("no word about help: %q", got.err)
			}
		})
	}
}

func TestNodeFails(t *testing.T) {
	t.Parallel()
	got := call(t, nil, errors.New("lock data dir d: another process has it"), "run", "--name", "n1", "--data-dir", "d")
	if got.code != 1 || got.err != "lsnode: run node n1: lock data dir d: another process has it\n" {
		t.Errorf("%+v", got)
	}
}

func TestHelpNamesWhatThereIs(t *testing.T) {
	t.Parallel()
	got := call(t, nil, nil, "--help")
	for _, command := range []string{"run", "join", "status", "wait", "switchover", "leave", "remove", "release", "demo", "version"} {
		if !strings.Contains(got.out, "\n  "+command+" ") {
			t.Errorf("nothing about %s in %s", command, got.out)
		}
	}
	if strings.Contains(got.out, "demo-app") {
		t.Error("demo-app is shown")
	}
	flags := strings.Join(strings.Fields(call(t, nil, nil, "run", "--help").out), " ")
	for _, want := range []string{"--listen=HOST:PORT", "Default: 0.0.0.0:7400. ($LSNODE_LISTEN)", "($LSNODE_DATA_DIR)", "--db=[NAME=]PATH"} {
		if !strings.Contains(flags, want) {
			t.Errorf("no %q in %s", want, flags)
		}
	}
}

func TestVersion(t *testing.T) {
	t.Parallel()
	got := call(t, nil, nil, "version")
	if !strings.HasPrefix(got.out, "lsnode devel") || !strings.Contains(got.out, "\nSQLite 3.") || got.err != "" {
		t.Errorf("%+v", got)
	}
}
