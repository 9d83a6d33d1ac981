package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestExpand(t *testing.T) {
	t.Parallel()
	environ := []string{"BUCKET=old", "BUCKET=b1", "EMPTY=", "A_2=${BUCKET}"}
	for _, tt := range []struct{ text, want, err string }{
		{"plain", "plain", ""},
		{"s3://${BUCKET}/x?${EMPTY}&y", "s3://b1/x?&y", ""},
		{"${BUCKET}${BUCKET}", "b1b1", ""},
		{"${A_2}", "${BUCKET}", ""}, // expansion is not recursive
		{"echo $HOME $(date) $$ $", "echo $HOME $(date) $$ $", ""},
		{"a $${BUCKET} b", "a ${BUCKET} b", ""},
		{"${MISSING}", "", "${MISSING}: environment variable is not set"},
		{"${EMPTY}${MISSING}${2}", "", "${MISSING}: environment variable is not set"},
		{"${}", "", `invalid variable reference "${}"; use ${NAME}`},
		{"${BUCKET", "", `invalid variable reference "${BUCKET"; use ${NAME}`},
		{"${BUCKET:-x}", "", `invalid variable reference "${BUCKET:-x}"; use ${NAME}`},
	} {
		got, err := expand(tt.text, environ)
		if tt.err == "" && (err != nil || got != tt.want) || tt.err != "" && (err == nil || !strings.Contains(err.Error(), tt.err)) {
			t.Errorf("%q: %q, %v, want %q %s", tt.text, got, err, tt.want, tt.err)
		}
	}
}

func TestExpandedConfig(t *testing.T) {
	t.Parallel()
	path := writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"), "name: ${NODE}\ndata-dir: d\ndb:\n  - ${DIR}/a.db\n  - b.db\n")
	got := call(t, []string{"NODE=n7", "DIR=/srv"}, nil, "run", "--config", path)
	want := []node.Database{{Name: "a", Path: "/srv/a.db"}, {Name: "b", Path: "b.db"}}
	if got.config == nil || got.config.Name != "n7" || !reflect.DeepEqual(got.config.Databases, want) {
		t.Errorf("%+v", got)
	}
	got = call(t, []string{"NODE=n7"}, nil, "run", "--config", path)
	if want := path + ":3: db: line 4: ${DIR}: environment variable is not set"; got.code != 2 || !strings.Contains(got.err, want) {
		t.Errorf("%+v, want %s", got, want)
	}
}

func TestConfigCheck(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "is slow")
	// If a case's want field starts with " is valid", "config check" must succeed. Otherwise the field is a
	// substring of the expected error.
	for _, tt := range []struct{ name, file, want string }{
		{"right", "name: n1\ndata-dir: /d\narchive: s3://${BUCKET}/x\n", " is valid. It sets: archive, data-dir, name.\n"},
		{"right, to join", "peers: [n2:7400]\nlisten: :7400\n", " is valid. It sets: listen, peers.\n\"lsnode join\" also needs --token-file.\n"},
		{"empty", "", " is valid. It sets: nothing.\n\"lsnode run\" also needs --db.\n"},
		{"unknown key", "name: n1\nlisen: :7400\n", `:2: unknown key "lisen"; did you mean "listen"?`},
		{"value of a flag", "\n\narchive-interval: soon\n", `:3: --archive-interval: `},
		{"word of a few", "timing: fast\n", `:1: --timing must be one of "auto","lan","wan" but got "fast"`},
		{"missing variable", "archive: s3://${NO_BUCKET}/x\n", `:1: archive: ${NO_BUCKET}: environment variable is not set`},
		{"what can't work together", "archive-compaction: [1h, 5m]\n", `archive compaction [1h0m0s 5m0s]: intervals must ascend`},
		{"archive as a path", "archive: /srv/my archive\n", "write a directory as a URL: file:///srv/my%20archive"},
		{"address", "listen: somewhere\n", `listen address "somewhere": expected HOST:PORT`},
		{"peer", "peers: [7400]\n", `peer "7400": expected HOST:PORT`},
		{"key of another command", "name: n1\nport: 3000\n", `:2: "lsnode run" ignores "port": to serve an application, use "proxy`},
		{"home directory", "db: app=~/app.db\n", `:1: db: "~" is not expanded in ~/app.db`},
		{"token twice", "token: x\ntoken-file: y\n", "--token and --token-file cannot be used together"},
		// "config check" must also perform the checks that a node performs at startup. The remaining cases
		// cover those checks, most of which depend on the host.
		{"token", "token: x\n", "token"},
		{"address of another host", "listen: 203.0.113.9:7400\n", "--listen 203.0.113.9:7400"},
		{"data dir", "data-dir: /proc/version/x\n", "/proc/version is not a directory"},
		{"one port for two", "http: :7400\n", "--listen 0.0.0.0:7400 and --http :7400 use the same port"},
		{"witness", "peers: [n1:7400]\nwitness: true\n", " is valid. It sets: peers, witness.\n\"lsnode join\" also needs --token-file.\n"},
		{"directory as a database", "db: [/usr]\n", "database /usr is a directory"},
		{"archive in a file", "archive: file:///proc/version\n", "archive file:///proc/version: /proc/version is not writable"},
		{"key of the archive's server", "archive: sftp://u@h/x?key=/nowhere/key\n", "/nowhere/key: no such file"},
		{"group", "file-group: nobody-has-this\n", "group nobody-has-this"},
		{"directory of databases", "db-dir: /nowhere/at/all\n", "create the --db-dir directory first"},
		{"tokens for HTTP", "http-read-token-file: /nowhere/readers\n", "/nowhere/readers"},
		{"certificate", "http-cert: /nowhere/c\nhttp-key: /nowhere/k\n", "/nowhere/c"},
		{"seed for NATS", "nats: nats://n:4222\nnats-nkey: /nowhere/seed\n", "/nowhere/seed"},
		{"key of the archive", "archive: file:///x\narchive-recipient: [age1zvkyg2lqzraa2lnjvqej32nkuu0ues2s82hzrye869xeexvn73equnujwj]\narchive-identity: [/nowhere/key]\n", "/nowhere/key"},
	} {
		path := writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"), tt.file)
		// LSNODE_ variables must not affect the check, even invalid ones.
		got := call(t, []string{"BUCKET=b", "LSNODE_TIMING=wrong", "LSNODE_NAME=n 9"}, nil, "config", "check", path)
		right := strings.HasPrefix(tt.want, " is valid")
		if right && (got.code != 0 || got.out != path+tt.want || got.err != "") || !right && (got.code != 1 || got.out != "" || !strings.Contains(got.err, tt.want)) {
			t.Errorf("%s: %+v, want %q", tt.name, got, tt.want)
		}
	}
	if got := call(t, nil, nil, "config", "check", filepath.Join(t.TempDir(), "none")); got.code != 1 || !strings.Contains(got.err, "no such file") {
		t.Errorf("no file: %+v", got)
	}
}

func TestConfigCheckReportsAllErrors(t *testing.T) {
	t.Parallel()
	path := writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"),
		"lisen: :7400\narchive-interval: soon\nnmae: n1\ntiming: fast\nport: 3000\nlisten: somewhere\n")
	got := call(t, nil, nil, "config", "check", path)
	for _, want := range []string{`:1: unknown key "lisen"`, ":2: --archive-interval", `:3: unknown key "nmae"`, ":4: --timing",
		`:5: "lsnode run" ignores "port"`, `listen address "somewhere"`} {
		if got.code != 1 || strings.Count(got.err, want) != 1 {
			t.Errorf("%+v, want %q once", got, want)
		}
	}
}

// On a real SIGHUP, a node applies the changes in its configuration file and forwards the signal to its
// application. If the file is invalid, the node logs the error and keeps running.
func TestReloadBySignal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	data, first, second, signalLog := filepath.Join(dir, "data"), filepath.Join(dir, "app.db"), filepath.Join(dir, "more.db"), filepath.Join(dir, "heard")
	for _, path := range []string{first, second} {
		if out, err := sqlite(t, path, "CREATE TABLE t(x)"); err != nil {
			t.Fatal(out, err)
		}
	}
	path := filepath.Join(dir, "lsnode.yml")
	configure := func(lines ...string) {
		writeFile(t, path, strings.Join(append([]string{
			"name: n1", "data-dir: " + data, "listen: 127.0.0.1:0", "http: 127.0.0.1:0",
			"exec: trap 'echo hup >>" + signalLog + "' HUP; touch " + signalLog + "; while :; do sleep 0.05; done", "",
		}, lines...), "\n")+"\n")
	}
	configure("db: [" + first + "]")
	cmd, log := startProgram(t, "run", "--config", path)
	client := new(api.Client)
	await(t, "become ready", func(ctx context.Context) (err error) {
		if client.Address, err = readAddress(data); err != nil {
			return err
		}
		return client.Ready(ctx)
	})
	hups := 0
	awaitAppSignals := func() {
		t.Helper()
		await(t, fmt.Sprintf("the application to have had %d signals", hups), func(context.Context) error {
			text, err := os.ReadFile(signalLog)
			if err == nil && strings.Count(string(text), "hup") != hups {
				err = os.ErrNotExist
			}
			return err
		})
	}
	awaitAppSignals() // Wait until the application has installed its SIGHUP handler and created the file signalLog.
	hup := func() {
		t.Helper()
		if err := cmd.Process.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		hups++
		// Wait until the application has logged this SIGHUP, because two pending signals would merge into one.
		awaitAppSignals()
	}
	awaitLog := func(want string) {
		t.Helper()
		await(t, want+" in the log", func(context.Context) error {
			if !strings.Contains(log.String(), want) {
				return os.ErrNotExist
			}
			return nil
		})
	}
	configure("db: ["+first+"]", "lsten: :1")
	hup()
	awaitLog(`unknown key \"lsten\"; did you mean \"listen\"?`)
	configure("db: ["+first+", "+second+"]", "timing: wan", "proxy: 127.0.0.1:0=127.0.0.1:1")
	hup()
	awaitLog(`"setting":"timing"`)
	const taken = `"msg":"reloaded the configuration"`
	awaitLog(taken)
	if got := log.String(); !strings.Contains(got, `"setting":"proxy"`) || strings.Contains(got, "proxy-hold") {
		t.Errorf("a proxy was added, and it says:\n%s", got)
	}
	await(t, "serve the second database", func(ctx context.Context) error {
		st, err := client.Status(ctx)
		if err != nil || len(st.Databases) != 2 || st.Databases[1].State != api.StatePrimary {
			text, _ := json.Marshal(st)
			return &os.PathError{Op: "status", Path: string(text), Err: os.ErrNotExist}
		}
		return nil
	})
	configure("db: ["+first+", "+second+"]", "log-level: error")
	hup()
	awaitLog(`"msg":"log level changed","from":"info","to":"error"`)
	configure("audit-intervall: 1h")
	hup()
	awaitLog(`unknown key \"audit-intervall\"`)
	if n := strings.Count(log.String(), taken); n != 1 {
		t.Errorf("%d times that a configuration was taken in the log, though only errors go there since", n)
	}
}

// The sample configuration file in docs/reference/configuration.md passes "config check".
func TestPagesConfig(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile(filepath.Join(root, "docs", "reference", "configuration.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, example, ok := strings.Cut(string(page), "```\nname: ${HOSTNAME}")
	example, _, end := strings.Cut(example, "```")
	if !ok || !end {
		t.Fatal("there is no example")
	}
	path := writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"), "name: ${HOSTNAME}"+example)
	if got := call(t, []string{"HOSTNAME=n1", "BUCKET=b"}, nil, "config", "check", path); got.code != 0 {
		t.Errorf("%+v", got)
	}
}
