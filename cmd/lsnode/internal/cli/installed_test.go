package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store/storeurl"
	"github.com/lsnode/lsnode/node/api"
)

// If no flag selects a node, a command uses the node that is installed on this host. The data directory comes
// from the installed configuration file, or else is the default one.
func TestCommandsFindInstalledNode(t *testing.T) {
	t.Parallel()
	dir, other := t.TempDir(), t.TempDir()
	if err := api.WriteEndpoint(dir, api.Endpoint{Address: "127.0.0.1:1"}); err != nil {
		t.Fatal(err)
	}
	config := writeFile(t, filepath.Join(other, "lsnode.yml"), "archive: s3://${ONLY_THE_SERVICE_HAS_IT}\ndata-dir: "+dir+"\n")
	for _, tt := range []struct {
		installed  installation
		args, want string
	}{
		{installation{config: config, dataDir: other}, "verify", dir},
		{installation{config: filepath.Join(other, "none.yml"), dataDir: dir}, "verify", dir},
		{installation{config: config, dataDir: other}, "verify --data-dir /d", "/d"},
		{installation{config: config, dataDir: other}, "verify --http n2:7480", ""},
		{installation{config: config, dataDir: other}, "verify --token-file t", ""},
		{installation{config: "", dataDir: other}, "verify", ""},
	} {
		a := &app{ctx: t.Context(), out: new(bytes.Buffer), err: new(bytes.Buffer), settings: &settings{}, installed: tt.installed}
		_, parsed, err := a.parse(strings.Fields(tt.args))
		if err != nil {
			t.Fatal(err)
		}
		if got := parsed.cli.Verify.DataDir; got != tt.want {
			t.Errorf("%s with %+v: data directory %q, want %q", tt.args, tt.installed, got, tt.want)
		}
	}
}

// Flags, environment variables and the configuration file accept units such as "5min", "2GB" and "2 weeks".
// The file may also have CR line endings and comma-separated lists. A key that the command ignores causes a
// warning.
func TestSettingsAsPeopleTypeThem(t *testing.T) {
	t.Parallel()
	host, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	file := "# a comment\rname: ${HOSTNAME}\rpeers: a:7400, b:7400\rarchive-detail: [1d, 2 weeks]\rsql-memory: 64MB\rport: 3000\r"
	got := call(t, []string{"LSNODE_LOG_BYTES=2GB"}, nil, "join", "--data-dir", t.TempDir(), "--changes-keep", "5min",
		"--config", writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"), file))
	if got.config == nil {
		t.Fatalf("%+v", got)
	}
	c := got.config
	have := []any{c.Name, c.Peers, c.ArchivePolicy.Detail, c.SQLMemory, c.LogBytes, c.ChangesKeep}
	want := []any{host, []string{"a:7400", "b:7400"}, []time.Duration{24 * time.Hour, 14 * 24 * time.Hour},
		int64(64 << 20), int64(2 << 30), 5 * time.Minute}
	if !reflect.DeepEqual(have, want) {
		t.Errorf("%v, want %v", have, want)
	}
	if !strings.Contains(got.err, `ignores \"port\"`) {
		t.Errorf("no warning about the unused key: %s", got.err)
	}
}

func TestConfigCheckWarns(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]string{
		"proxy-sync: true\n":    `"proxy-sync" has no effect unless "proxy" is set`,
		"db: /nowhere/app.db\n": "the node cannot start on this host yet",
		"proxy: :8080=127.0.0.1:3000\nproxy-always-primary: '*'\nproxy-replica-paths: /a\n": `precedence over --proxy-replica-paths "/a"`,
	} {
		got := call(t, nil, nil, "config", "check", writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"), file))
		if got.code != 0 || !strings.HasPrefix(got.err, "warning: ") || !strings.Contains(got.err, want) {
			t.Errorf("%q: %+v, want a warning with %q", file, got, want)
		}
	}
}

func TestConfigCheckCallsNoNeededKeyUseless(t *testing.T) {
	t.Parallel()
	key := filepath.Join(t.TempDir(), "archive.key")
	if got := call(t, nil, nil, "archive", "keygen", "-o", key); got.code != 0 {
		t.Fatalf("archive keygen: %+v", got)
	}
	for _, file := range []string{
		"peers: n2\narchive-failover: 1m\narchive-identity: " + key, // the host inherits its archive
		"exec-primary: work\nexec-stop-timeout: 1m",
		"changes-keep: 1h", // a variable enables the feature
	} {
		got := call(t, []string{"LSNODE_CHANGES=app"}, nil, "config", "check", writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"), file))
		if got.code != 0 || strings.Contains(got.err, "no effect") {
			t.Errorf("%q: %+v, want no warning", file, got)
		}
	}
}

// Without a URL, "archive list" and "restore" read the installed node's archive. Its URL may refer to the
// systemd service's environment variables.
func TestCommandsFindInstalledArchive(t *testing.T) {
	url, _ := buildArchive(t)
	dir := t.TempDir()
	installed := installation{config: writeFile(t, filepath.Join(dir, "lsnode.yml"), "archive: ${BACKUP}\n"),
		environment: writeFile(t, filepath.Join(dir, "environment"), "BACKUP="+url+"\n")}
	for want, args := range map[string][]string{"app: ": {"archive", "list"}, "after transaction 9 ": {"restore", "app", "-o", filepath.Join(dir, "out.db")}} {
		var out bytes.Buffer
		a := &app{ctx: t.Context(), out: &out, err: &out, settings: &settings{}, installed: installed}
		if code := a.main(args); code != 0 || !strings.Contains(out.String(), want) {
			t.Errorf("%v: status %d: %s", args, code, &out)
		}
	}
}

// A setting that refers to an unset environment variable counts as absent. Otherwise "${BASE}/data" would
// become "/data", the wrong directory.
func TestInstalledSettingWithUnsetVariable(t *testing.T) {
	t.Parallel()
	config := writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"), "data-dir: ${BASE}/data\narchive: s3://bucket/${PREFIX}\n")
	a := &app{settings: &settings{}, installed: installation{config: config}}
	for _, key := range []string{"data-dir", "archive"} {
		if got := a.installedSetting(key); got != nil {
			t.Errorf("%s: %q", key, got)
		}
	}
}

// Without an archive of its own, a host reads the one that its node has inherited, which is the oldest declared.
func TestCommandsFindInheritedArchive(t *testing.T) {
	url, _ := buildArchive(t)
	dir := t.TempDir()
	writeFile(t, filepath.Join(dir, "archive-settings.json"),
		`{"version":1,"nodes":{"a":{"since":2,"urls":["file:///mistake"]},"b":{"since":1,"urls":["`+url+`"]}}}`)
	config := writeFile(t, filepath.Join(dir, "lsnode.yml"), "data-dir: "+dir+"\n")
	for args, installed := range map[string]installation{
		"archive list":                      {dataDir: dir},
		"restore app -o " + dir + "/out.db": {config: config},
		"archive list --config " + config:   {},
	} {
		var out bytes.Buffer
		a := &app{ctx: t.Context(), out: &out, err: &out, settings: &settings{}, installed: installed}
		if code := a.main(strings.Fields(args)); code != 0 || strings.Contains(out.String(), "mistake") {
			t.Errorf("%s: status %d: %s", args, code, &out)
		}
	}
}

func TestCommandsAdoptAzureIdentityOfService(t *testing.T) {
	want := map[string]string{"IDENTITY_HEADER": "service", "AZURE_STORAGE_KEY": "", "IDENTITY_PROVIDER": "user", "AWS_PROFILE": "user"}
	for name := range want {
		t.Setenv(name, "user")
	}
	dir := t.TempDir()
	new(archiveFlags).defaultToInstalled(&app{settings: &settings{}, installed: installation{
		config:      writeFile(t, filepath.Join(dir, "lsnode.yml"), "archive: az://backups/app\n"),
		environment: writeFile(t, filepath.Join(dir, "environment"), "IDENTITY_HEADER=service\nIDENTITY_PROVIDER=service\n"),
	}}, "")
	for name, value := range want {
		if got := os.Getenv(name); got != value {
			t.Errorf("%s = %q, want %q", name, got, value)
		}
	}
}

func TestHelpListsEveryStore(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"run", "restore"} {
		help := call(t, nil, nil, command, "--help").out
		for _, kind := range storeurl.Kinds {
			if !strings.Contains(help, kind.URL) {
				t.Errorf("%s --help lacks %s", command, kind.URL)
			}
		}
	}
}

// The service's variables override its configuration file, so commands must follow them to its node and its backups.
func TestInstalledVariableOverridesTheFile(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := &app{settings: &settings{}, installed: installation{
		config:      writeFile(t, filepath.Join(dir, "lsnode.yml"), "data-dir: /file\narchive: file:///file\narchive-identity: /file.key\n"),
		environment: writeFile(t, filepath.Join(dir, "environment"), "LSNODE_DATA_DIR=/a,b\nLSNODE_ARCHIVE=file:///variable\nLSNODE_ARCHIVE_IDENTITY=\n"),
	}}
	for key, want := range map[string]string{"data-dir": "/a,b", "archive": "file:///variable", "archive-identity": "/file.key"} {
		if got := a.installedSetting(key); !reflect.DeepEqual(got, []string{want}) {
			t.Errorf("%s = %q, want %q", key, got, want)
		}
	}
}

func TestNodeWarnsOfCanceledReplicaPaths(t *testing.T) {
	t.Parallel()
	got := call(t, nil, nil, "run", "--data-dir", t.TempDir(), "--db", filepath.Join(t.TempDir(), "app.db"),
		"--proxy", ":8080=127.0.0.1:3000", "--proxy-always-primary", "*", "--proxy-replica-paths", "/a")
	if got.config == nil || !strings.Contains(got.err, "takes precedence over --proxy-replica-paths") {
		t.Errorf("%+v, want a start with a warning", got)
	}
}
