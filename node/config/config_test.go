package config

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/proxy"
)

func TestParseDatabase(t *testing.T) {
	tests := []struct {
		in   string
		want Database
		err  string
	}{
		{in: "/data/app.db", want: Database{"app", "/data/app.db"}},
		{in: "app.sqlite3", want: Database{"app", "app.sqlite3"}},
		{in: "app", want: Database{"app", "app"}},
		{in: "/data/app.v2.db", want: Database{"app.v2", "/data/app.v2.db"}},
		{in: "main=/data/app.db", want: Database{"main", "/data/app.db"}},
		{in: "main=a=b.db", want: Database{"main", "a=b.db"}},
		{in: "/data/a=b.db", want: Database{"a=b", "/data/a=b.db"}},
		{in: "müller=/data/app.db", err: `parse database "müller=/data/app.db": the name "müller" must be 1 to 64 ASCII letters, ` +
			`digits, dots, underscores or hyphens; if it is part of a relative path, start that with ./`},
		{in: "./müller=/app.db", want: Database{"app", "./müller=/app.db"}},
		{in: "./a=b", want: Database{"a=b", "./a=b"}},
		{in: "/data/.db", want: Database{".db", "/data/.db"}},
		{in: "main=", err: `parse database "main=": path is missing after "main="`},
		{in: "app = /a.db", err: `parse database "app = /a.db": remove the spaces, as in "app=/a.db"`},
		{in: "app= /a.db", err: `parse database "app= /a.db": remove the spaces, as in "app=/a.db"`},
		{in: "./a = b.db", want: Database{"a = b", "./a = b.db"}},
		{in: "", err: "parse database: path is missing"},
	}
	for _, tt := range tests {
		got, err := ParseDatabase(tt.in)
		if got != tt.want || (err == nil) != (tt.err == "") || err != nil && err.Error() != tt.err {
			t.Errorf("%q: %+v, %v; want %+v, %q", tt.in, got, err, tt.want, tt.err)
		}
	}
}

func valid() Config {
	return Config{Name: "n1", DataDir: "/data/n1", Databases: []Database{{"app", "/srv/app.db"}, {"log", "/srv/log.db"}}}
}

func TestValidate(t *testing.T) {
	tests := []struct {
		name   string
		change func(*Config)
		err    string // empty if no error is expected
	}{
		{"as it is", func(*Config) {}, ""},
		{"all set", func(c *Config) {
			c.Listen, c.Advertise, c.HTTP, c.NATS = "[::]:0", "db1.example.org:7400", ":7480", "nats://10.0.0.9:4222"
			c.Peers, c.Timing, c.FileMode, c.Nonvoter = []string{"n2:7400", "[fe80::1]:7400"}, "wan", 0o660, true
		}, ""},
		{"hook failure", func(c *Config) { c.Hooks.Failure = "panic" }, `--hook-failure "panic": must be report`},
		{"an encrypted archive", func(c *Config) {
			c.Archive, c.ArchiveRecipients, c.ArchiveIdentities = "file:///srv/archive", []string{"age19vcjr9vksgdgdxwetteyp27qplamgr3c3s0y74hvv7rlxlffvgdqwh3nv0"}, []string{"/etc/key"}
		}, ""},
		{"recipients without an archive", func(c *Config) { c.ArchiveIdentities = []string{"/etc/key"} }, "require --archive"},
		{"recipients without an identity", func(c *Config) {
			c.Archive, c.ArchiveRecipients = "file:///srv/archive", []string{"age19vcjr9vksgdgdxwetteyp27qplamgr3c3s0y74hvv7rlxlffvgdqwh3nv0"}
		}, "--archive-identity, because the node reads the archive to compact, restore and test it; lsnode archive keygen -o FILE creates a key"},
		{"an identity without recipients", func(c *Config) { c.Archive, c.ArchiveIdentities = "file:///srv/archive", []string{"/etc/key"} }, "--archive-recipient"},
		{"no recipient", func(c *Config) {
			c.Archive, c.ArchiveRecipients, c.ArchiveIdentities = "file:///srv/archive", []string{"bob"}, []string{"/etc/key"}
		}, `archive recipient: invalid recipient: "bob"; expected age1…`},
		{"a directory that votes", func(c *Config) { c.Archive, c.ArchiveVotes = "file:///mnt/archive", new(true) }, ""},
		{"an SFTP server that votes", func(c *Config) { c.Archive, c.ArchiveVotes = "sftp://backup@n4/srv/archive", new(true) }, "this archive cannot vote: SFTP has no conditional writes"},
		{"no archive that votes", func(c *Config) { c.ArchiveVotes = new(true) }, "--archive-votes requires --archive"},
		{"hook timeout", func(c *Config) { c.Hooks.Timeout = -time.Second }, `--hook-timeout -1s: must be positive`},
		{"no data dir", func(c *Config) { c.DataDir = "" }, "no data directory specified; pass --data-dir with a directory that only this node uses"},
		{"name", func(c *Config) { c.Name = "n 1" }, `name "n 1": must be 1 to 64 letters, digits, dots, underscores or hyphens`},
		{"long name", func(c *Config) { c.Name = strings.Repeat("n", 65) }, `must be 1 to 64 letters`},
		{"listen", func(c *Config) { c.Listen = "7400" }, `listen address "7400": expected HOST:PORT`},
		{"port", func(c *Config) { c.Listen = ":70000" }, `listen address ":70000": port "70000": must be a number up to 65535`},
		{"http", func(c *Config) { c.HTTP = "localhost" }, `http address "localhost": expected HOST:PORT`},
		{"advertise all", func(c *Config) { c.Advertise = "0.0.0.0:7400" }, `advertised address "0.0.0.0:7400": the host must be reachable by other nodes`},
		{"advertise no port", func(c *Config) { c.Advertise = "n1:0" }, `advertised address "n1:0": the port must not be 0`},
		{"peer", func(c *Config) { c.Peers = []string{"n2:7400", ":7400"} }, `peer ":7400": the host must be reachable by other nodes`},
		{"nats with a password", func(c *Config) { c.NATS = "lsnode:geheim@10.0.0.9:4222" }, `--nats "…@10.0.0.9:4222": must be nats://HOST:PORT or tls://HOST:PORT`},
		{"http key alone", func(c *Config) { c.HTTPKey = "/k" }, `--http-key /k requires --http-cert`},
		{"http certificate alone", func(c *Config) { c.HTTPCert = "/c" }, `--http-cert /c requires --http-key`},
		{"https key alone", func(c *Config) { c.HTTPSKey = "/k" }, `--https-key /k requires --https-cert`},
		{"https certificate alone", func(c *Config) { c.HTTPSCert = "/c" }, `--https-cert /c requires --https-key`},
		{"plain proxy on the port for https", func(c *Config) {
			c.HTTPSCert, c.HTTPSKey, c.Proxies = "/c", "/k", []proxy.Route{{Listen: ":443", Target: "127.0.0.1:3000"}}
		}, `--https-cert opens port 443 by itself`},
		{"http authorities alone", func(c *Config) { c.HTTPClientCA = "/a" }, `--http-client-ca /a requires TLS; also pass --http-cert and --http-key`},
		{"sql time", func(c *Config) { c.SQLTime = -time.Second }, `--sql-idle 2s, --sql-time -1s: both must be positive`},
		{"sql memory", func(c *Config) { c.SQLMemory = 1000 }, `--sql-memory 1000: must be at least 33554432 bytes`},
		{"nats", func(c *Config) { c.NATS = "10.0.0.9:4222" }, `--nats "10.0.0.9:4222": must be nats://HOST:PORT or tls://HOST:PORT`},
		{"nats files", func(c *Config) { c.NATS, c.NATSCredentials, c.NATSCA = "tls://n:4222", "/c", "/a" }, ""},
		{"nats files alone", func(c *Config) { c.NATSCA = "/a" }, `--nats-credentials, --nats-nkey and --nats-ca require --nats`},
		{"nats users", func(c *Config) { c.NATS, c.NATSNkey = "nats://u:geheim@n:4222", "/k" }, `a user and password in --nats, --nats-credentials, or --nats-nkey`},
		{"timing", func(c *Config) { c.Timing = "fast" }, `timing "fast": must be auto, lan or wan`},
		{"exec on", func(c *Config) { c.Exec, c.ExecOn = "app", "follower" }, `--exec-on "follower": must be always or primary`},
		{"executable", func(c *Config) { c.FileMode = 0o755 }, `--file-mode 0755: must let the owner read and write and have no execute bits, such as 0660`},
		{"unreadable", func(c *Config) { c.FileMode = 0o060 }, `--file-mode 060: must let the owner read and write and have no execute bits, such as 0660`},
		{"one name twice", func(c *Config) { c.Databases[1].Name = "app" }, `databases /srv/app.db and /srv/log.db have the same name, "app"; rename one with NAME=PATH`},
		{"one default name twice", func(c *Config) { c.Databases = []Database{{Path: "/a/app.db"}, {Path: "/b/app.sqlite"}} }, `databases /a/app.db and /b/app.sqlite have the same name, "app"`},
		{"one file twice", func(c *Config) { c.Databases[1].Path = "/srv/../srv/app.db" }, `database /srv/app.db has two names, "app" and "log"; specify it only once`},
		{"name from path", func(c *Config) { c.Databases = []Database{{Path: "/srv/my app.db"}} }, `database /srv/my app.db: name "my app": must be 1 to 64 letters, digits, dots, underscores or hyphens; set a name with NAME=PATH`},
		{"name that climbs", func(c *Config) { c.Databases[0].Name = ".." }, `database /srv/app.db: name "..": must be`},
		{"no path", func(c *Config) { c.Databases[0].Path = "" }, `database "app": path is missing`},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := valid()
			tt.change(&c)
			err := c.Validate()
			if tt.err == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), tt.err) {
				t.Errorf("got  %v\nwant %s", err, tt.err)
			}
		})
	}
}

func TestValidateSaysAllAtOnce(t *testing.T) {
	err := Config{Name: "n 1", Listen: "x", Timing: "y"}.Validate()
	for _, want := range []string{"name", "data dir", "listen", "timing"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("nothing about %s in %v", want, err)
		}
	}
}

func TestDefaults(t *testing.T) {
	c, err := Config{DataDir: "x", Databases: []Database{{Path: "app.db"}}}.WithDefaults()
	if err != nil {
		t.Fatal(err)
	}
	host, _ := os.Hostname()
	wd, _ := os.Getwd()
	want := Config{
		Name: host, DataDir: filepath.Join(wd, "x"), Listen: "0.0.0.0:7400", HTTP: "127.0.0.1:7480", Timing: "auto",
		Version: "devel",
	}
	if c.Name != want.Name || c.DataDir != want.DataDir || c.Listen != want.Listen || c.HTTP != want.HTTP || c.Timing != want.Timing ||
		c.FileMode != want.FileMode || c.Version != want.Version || c.Logger == nil || c.DBDir != "" || c.Advertise != "" {
		t.Errorf("got  %+v\nwant %+v", c, want)
	}
	if c.Databases[0] != (Database{"app", filepath.Join(wd, "app.db")}) {
		t.Errorf("database %+v", c.Databases[0])
	}
	if got := c.CopyPath("new"); got != filepath.Join(wd, "x", "db", "new.db") {
		t.Errorf("copy goes to %s", got)
	}
	c.DBDir = "/srv"
	if got := c.CopyPath("new"); got != "/srv/new.db" {
		t.Errorf("copy goes to %s", got)
	}
}

// WithDefaults must not modify the caller's Databases slice.
func TestDefaultsCopy(t *testing.T) {
	given := []Database{{Path: "app.db"}}
	if _, err := (Config{Name: "n", DataDir: "x", Databases: given}).WithDefaults(); err != nil || given[0] != (Database{Path: "app.db"}) {
		t.Errorf("%+v, %v", given, err)
	}
}

// A replica's file name is the database's name plus the extension of the primary's file. An extension that is
// not alphanumeric, such as ".db-old", becomes ".db". If the primary's file has no extension, the replica has
// none either, unless the database's name contains a dot.
func TestFileNames(t *testing.T) {
	c := Config{DBDir: "/srv"}
	for _, test := range []struct{ name, path, want string }{
		{"production", "/app/production.sqlite3", "production.sqlite3"},
		{"production", "/app/production.dat", "production.dat"},
		{"production", "/app/production", "production"},
		{"app", "/app/other.sqlite", "app.sqlite"}, // the database name differs from the file name, as with --db app=PATH
		// The replica's file name is the database's name, "v1.app", plus the original file's extension, ".app".
		// The repetition is deliberate: a file named just "v1.app" could also belong to a database named "v1".
		{"v1.app", "/app/v1.app", "v1.app.app"},
		{"v1.app", "/app/x", "v1.app.db"},
		{"t1--app", "/app/t1/app.sqlite3", "t1--app.sqlite3"},
		{"app", "/app/app.db-old", "app.db"},
	} {
		file := FileName(test.name, test.path)
		if place := c.ReplicaPath(test.name, file); file != test.want || place != "/srv/"+test.want {
			t.Errorf("%s at %s: called %s, and a copy is at %s; want %s", test.name, test.path, file, place, test.want)
		}
	}
	nested := Config{DBDir: "/srv", DBDirNested: true}
	if got := nested.ReplicaPath("t1--app", "t1--app.sqlite3"); got != "/srv/t1/app.sqlite3" {
		t.Errorf("a tenant's is at %s", got)
	}
	for _, told := range []string{"", "other.sqlite3", "app/../../x", "app.db/x", "app.a b"} {
		if got := c.ReplicaPath("app", told); got != "/srv/app.db" {
			t.Errorf("called %q it is at %s", told, got)
		}
	}
}
