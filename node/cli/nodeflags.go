//go:build linux && cgo

package cli

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/proxy"
)

// nodeFlags are the flags that "run" and "join" share.
type nodeFlags struct {
	Name                    string          `help:"Name of this node, for people. Two live nodes can't have the same. Default: the host's name." placeholder:"NAME"`
	DataDir                 string          `help:"Directory of this node's own state. It is made if there is none." placeholder:"DIR"`
	DB                      []string        `name:"db" help:"An SQLite file to replicate; repeat for more. The whole cluster knows it by NAME, or, without one, by the file's name without extension." placeholder:"[NAME=]PATH" sep:"none"`
	DBDir                   string          `name:"db-dir" help:"Replicate the *.db, *.sqlite and *.sqlite3 files of this directory, also new ones. Copies of other nodes' databases go there, or, without this flag, to DATA-DIR/db." placeholder:"DIR"`
	DBDirNested             bool            `name:"db-dir-nested" help:"Look through the folders below --db-dir too. TENANT/app.db is called TENANT--app, and lies at the same place on every node with this flag." group:"Files:"`
	Take                    []string        `help:"On a read replica: keep only the databases whose names match, such as 'eu--*'; repeat for more." placeholder:"PATTERN" sep:"none" group:"Role:"`
	Listen                  string          `help:"Address for the other nodes, TCP and UDP." placeholder:"HOST:PORT" default:"0.0.0.0:7400"`
	Advertise               string          `help:"Address by which the other nodes reach this one. Default: --listen, or this host's address." placeholder:"HOST:PORT" group:"Between the nodes:"`
	HTTP                    string          `name:"http" help:"Address for people, probes, metrics and the other commands." placeholder:"HOST:PORT" default:"127.0.0.1:7480"`
	HTTPAdminTokenFile      string          `name:"http-admin-token-file" help:"Tokens that may do everything on --http, as the cluster's may, one in each line. Read again on SIGHUP." placeholder:"FILE" group:"HTTP endpoints:"`
	HTTPReadTokenFile       string          `name:"http-read-token-file" help:"Tokens that may read on --http, one in each line. From then on reading needs one, except /primary, /replica, /readyz and /livez. Read again on SIGHUP." placeholder:"FILE" group:"HTTP endpoints:"`
	HTTPSQLTokenFile        string          `name:"http-sql-token-file" help:"Tokens that open databases on --http. A line is TOKEN DATABASE:read or TOKEN DATABASE:write for SQL, or TOKEN DATABASE:changes for row changes, where * matches any text. Read again on SIGHUP." placeholder:"FILE" group:"HTTP endpoints:"`
	HTTPCORSOrigin          []string        `name:"http-cors-origin" help:"Allow web pages from this origin, such as https://app.example.com, to send SQL to --http (CORS); repeat for more, or pass * for all. Requests still need a token." placeholder:"ORIGIN" sep:"none" group:"HTTP endpoints:"`
	SQLIdle                 time.Duration   `name:"sql-idle" help:"When to roll back a transaction of an SQL client that has written and falls silent. The application on the primary can't write meanwhile." default:"2s" group:"HTTP endpoints:"`
	SQLTime                 time.Duration   `name:"sql-time" help:"How long a write of an SQL client may last, or a transaction with one." default:"10s" group:"HTTP endpoints:"`
	SQLMemory               int64           `name:"sql-memory" help:"How many bytes SQLite may use for all SQL clients of this node." type:"size" placeholder:"SIZE" default:"256MB" group:"HTTP endpoints:"`
	HTTPCert                string          `name:"http-cert" help:"Serve --http over TLS with this certificate, PEM. Read again when it changes." placeholder:"FILE" group:"HTTP endpoints:"`
	HTTPKey                 string          `name:"http-key" help:"The key of --http-cert, PEM." placeholder:"FILE" group:"HTTP endpoints:"`
	HTTPClientCA            string          `name:"http-client-ca" help:"Answer only clients that have a certificate of one of these authorities, PEM. Commands with --data-dir on this host need none." placeholder:"FILE" group:"HTTP endpoints:"`
	Archive                 []archiveURL    `help:"Keep a copy of all databases there: s3://BUCKET/PREFIX?endpoint=…&region=…&path-style=true (credentials as usual for AWS), az://CONTAINER/PREFIX?account=NAME (those of Azure), sftp://USER@HOST/DIR?key=FILE&known-hosts=FILE (default: as ssh has them) or file:///DIR. Repeat for a second place: each gets everything, also while the other is away." placeholder:"URL" sep:"none"`
	ArchiveVotes            *bool           `help:"With two hosts, let the archive have the third vote: then one host may fail. It must be s3:// or az://, or file:// on a mount that both hosts have. Give this once, on one node; --archive-votes=false takes it back." group:"Archive:"`
	ArchiveRecipient        []string        `help:"Encrypt the archive for this public key of age (age1…) or SSH; repeat for more. Give the same on every node." placeholder:"KEY" sep:"none" group:"Archive:"`
	ArchiveIdentity         []string        `help:"Read the encrypted archive with the private keys in this file, of age or SSH; repeat for more." placeholder:"FILE" sep:"none" group:"Archive:"`
	ArchiveInterval         time.Duration   `help:"How soon after a commit the archive has it." default:"1s" group:"Archive:"`
	ArchiveCompaction       []time.Duration `help:"How often the archive's segments are merged, level by level." default:"30s,5m,1h" placeholder:"DURATION" group:"Archive:"`
	ArchiveSnapshotInterval time.Duration   `help:"How often a database that has changed is archived whole." default:"24h" group:"Archive:"`
	ArchiveRetention        time.Duration   `help:"How far back the archive can restore." default:"30d" group:"Archive:"`
	ArchiveDetail           []time.Duration `help:"How long segments are kept after they were merged, level by level. Within the first time, a restore is exact to the second." default:"24h,7d" placeholder:"DURATION" group:"Archive:"`
	ArchiveGrace            time.Duration   `help:"How long the archive still keeps what is no longer needed: longer than a restore lasts." default:"10m" group:"Archive:"`
	ArchiveTestInterval     time.Duration   `help:"How often the newest state is really restored, into nothing, to see whether the archive works. A follower does it, if there is one; 0: never." default:"7d" group:"Archive:"`
	ArchiveTestRate         int64           `help:"How many bytes a second such a restore reads at most." type:"size" placeholder:"SIZE" default:"10000000" group:"Archive:"`
	NATS                    string          `name:"nats" help:"Send commits through this NATS server instead of the built-in one." placeholder:"URL" group:"A NATS server of your own:"`
	NATSCredentials         string          `name:"nats-credentials" help:"Log in there with this .creds file. It is read again for each connection, like the next two." placeholder:"FILE" group:"A NATS server of your own:"`
	NATSNkey                string          `name:"nats-nkey" help:"Log in there with the nkey whose seed is in this file." placeholder:"FILE" group:"A NATS server of your own:"`
	NATSCA                  string          `name:"nats-ca" help:"Trust there only certificates of these authorities, PEM. Default: the system's." placeholder:"FILE" group:"A NATS server of your own:"`
	Token                   string          `help:"The cluster's token. Default: the one in the data dir; for a new cluster, a new one." placeholder:"TOKEN" group:"Between the nodes:"`
	TokenFile               string          `help:"Read the cluster's token from this file." placeholder:"FILE"`
	Nonvoter                bool            `help:"Be a read replica: never vote, and never be primary." group:"Role:"`
	NoPromote               bool            `help:"Vote, but never be primary: for a small host that helps to make a majority." group:"Role:"`
	Priority                int             `help:"If several nodes have everything, the one with the highest priority becomes primary." default:"0" placeholder:"N" group:"Role:"`
	Timing                  enumValue       `help:"How long leases and elections last. auto adapts to hosts that stall or are far apart; lan and wan are fixed: ${enum}." enum:"auto,lan,wan" default:"auto" group:"Between the nodes:"`
	LogBytes                int64           `help:"How many bytes the log of commits may have on disk. If a node was away for longer than the log reaches back, it compares pages instead." type:"size" placeholder:"SIZE" default:"1GB" group:"Files:"`
	AuditInterval           time.Duration   `help:"How often every page is read from disk and compared with its checksum; 0: never." default:"24h" group:"Files:"`
	Exec                    string          `help:"Run this shell command as the application. If it exits, the node exits with the same status, unless --exec-supervise is set." placeholder:"CMD" group:"Application and hooks:"`
	ExecSupervise           bool            `name:"exec-supervise" help:"Restart the application with back-off when it exits, while the node keeps replicating. A primary hands over if its application keeps failing." group:"Application and hooks:"`
	ExecDir                 string          `name:"exec-dir" help:"Working directory of the application. Default: that of lsnode." placeholder:"DIR" group:"Application and hooks:"`
	ExecEnvFile             string          `name:"exec-env-file" help:"Add the NAME=VALUE lines of this file to the application's environment." placeholder:"FILE" group:"Application and hooks:"`
	ExecHealth              string          `name:"exec-health" help:"A started application is healthy once this path at the target of the first --proxy, or this URL, responds with a status below 400. Default: any response from that target." placeholder:"PATH" group:"Application and hooks:"`
	Extension               bool            `help:"Answer applications that have loaded lsnode.so, on a socket beside each database: DATABASE-lsnode." group:"Application and hooks:"`
	Changes                 []string        `help:"Keep a list of the rows that change in this database, for lsnode changes; * stands for any text. The list needs room for a private copy of the database, and for --changes-bytes." placeholder:"NAME" group:"Files:"`
	ChangesKeep             time.Duration   `help:"How far back each of these lists goes. A reader who was away for longer gets all rows." default:"7d" group:"Files:"`
	ChangesBytes            int64           `help:"How many bytes each of these lists may have on disk." type:"size" placeholder:"SIZE" default:"1GB" group:"Files:"`
	ChangesTo               []string        `help:"Send these changes, from the primary, to a webhook: NAME=https://HOST/PATH#secret=FILE, or to a stream of NATS: NAME=nats://HOST:PORT/SUBJECT; repeat for more. Give the same on every node. Read again on SIGHUP." placeholder:"NAME=URL" sep:"none" group:"Files:"`
	ExecRestart             enumValue       `name:"exec-restart" help:"When to restart the command: never, or when this node becomes primary, once its databases are open. SQLite connections that were opened on a follower stay read-only, unless they have loaded lsnode.so: ${enum}." enum:"never,promote" default:"never" group:"Application and hooks:"`
	ExecOn                  enumValue       `name:"exec-on" help:"When to run the command: always, or only while this node is primary and its databases are open: ${enum}." enum:"always,primary" default:"always" group:"Application and hooks:"`
	OnPromote               string          `help:"Run this shell command when this node has become primary and its databases are open. This and the next two get LSNODE_EVENT, LSNODE_NODE, LSNODE_ROLE, LSNODE_EPOCH, LSNODE_PRIMARY, LSNODE_PRIMARY_ADDRESS and LSNODE_PRIMARY_HTTP. They run one at a time, and nothing waits for them." placeholder:"CMD" group:"Application and hooks:"`
	OnDemote                string          `help:"Run this shell command when this node is not primary any more and its databases are closed. If the node was killed, the command runs at its next start." placeholder:"CMD" group:"Application and hooks:"`
	OnPrimaryChange         string          `help:"Run this shell command when this node learns of a new primary." placeholder:"CMD" group:"Application and hooks:"`
	HookTimeout             time.Duration   `help:"When to kill such a command." default:"30s" group:"Application and hooks:"`
	HookFailure             enumValue       `help:"What to do if --on-promote fails: ignore it, or hand over to another node: ${enum}." enum:"ignore,stepdown" default:"ignore" group:"Application and hooks:"`
	Proxy                   []string        `help:"Listen at LISTEN for the users of the application at TARGET, on this host. What writes goes to the primary's application. What reads is answered here, once the copy has what the user has seen. Give it on every node; repeat for more applications, in the same order." placeholder:"LISTEN=TARGET" sep:"none" group:"Proxy in front of applications:"`
	ProxyAlwaysPrimary      []string        `help:"Send requests to these paths to the primary, whatever their method; * stands for any text." placeholder:"PATTERN" group:"Proxy in front of applications:"`
	ProxyPassthrough        []string        `help:"Answer requests to these paths here, at once, whatever their method: they have nothing to do with a database." placeholder:"PATTERN" group:"Proxy in front of applications:"`
	ProxyDB                 []string        `name:"proxy-db" help:"Names of the databases that the applications behind the proxies use. Default: all." placeholder:"NAME" group:"Proxy in front of applications:"`
	ProxyWait               time.Duration   `help:"How long a read waits for the copy here. After that it goes to the primary." default:"250ms" group:"Proxy in front of applications:"`
	ProxyHold               time.Duration   `help:"How long a request waits while there is no primary." default:"10s" group:"Proxy in front of applications:"`
	ProxySync               bool            `help:"Answer a write only when a majority has its commits on disk. Then no failover loses what was answered." group:"Proxy in front of applications:"`
	FileMode                fileMode        `help:"Permission bits of copies, their -wal and -shm. Readers under another user must be able to write the -shm." placeholder:"MODE" default:"0644" group:"Files:"`
	FileGroup               string          `help:"Group of copies, name or number." placeholder:"GROUP" group:"Files:"`
}

// config builds a node configuration from the flags.
func (f *nodeFlags) config(a *app) (node.Config, error) {
	token, err := resolveToken(f.Token, f.TokenFile)
	if err != nil {
		return node.Config{}, err
	}
	cfg := node.Config{
		Name: f.Name, DataDir: f.DataDir, DBDir: f.DBDir, DBDirNested: f.DBDirNested, Take: f.Take,
		Listen: f.Listen, Advertise: f.Advertise, HTTP: f.HTTP,
		HTTPAdminTokenFile: f.HTTPAdminTokenFile, HTTPReadTokenFile: f.HTTPReadTokenFile,
		HTTPSQLTokenFile: f.HTTPSQLTokenFile, HTTPCORSOrigins: f.HTTPCORSOrigin,
		SQLIdle: f.SQLIdle, SQLTime: f.SQLTime, SQLMemory: f.SQLMemory,
		HTTPCert: f.HTTPCert, HTTPKey: f.HTTPKey, HTTPClientCA: f.HTTPClientCA,
		ArchiveVotes: f.ArchiveVotes, ArchiveRecipients: f.ArchiveRecipient, ArchiveIdentities: f.ArchiveIdentity,
		ArchivePolicy: node.ArchivePolicy{
			Segment: f.ArchiveInterval, Compaction: f.ArchiveCompaction, Snapshot: f.ArchiveSnapshotInterval,
			Retention: f.ArchiveRetention, Detail: f.ArchiveDetail, Grace: f.ArchiveGrace,
			Test: f.ArchiveTestInterval, TestRate: f.ArchiveTestRate,
		},
		NATS: f.NATS, NATSCredentials: f.NATSCredentials, NATSNkey: f.NATSNkey, NATSCA: f.NATSCA,
		Token: token, Nonvoter: f.Nonvoter, NoPromote: f.NoPromote, Priority: f.Priority, Timing: string(f.Timing),
		LogBytes: f.LogBytes,
		FileMode: os.FileMode(f.FileMode), FileGroup: f.FileGroup,
		Exec: f.Exec, ExecOn: string(f.ExecOn), ExecRestart: string(f.ExecRestart), Extension: f.Extension,
		ExecSupervise: f.ExecSupervise, ExecDir: f.ExecDir, ExecEnvFile: f.ExecEnvFile, ExecHealth: f.ExecHealth,
		Changes: f.Changes, ChangesKeep: f.ChangesKeep, ChangesBytes: f.ChangesBytes, ChangesTo: f.ChangesTo,
		Hooks: node.Hooks{
			OnPromote: f.OnPromote, OnDemote: f.OnDemote, OnPrimaryChange: f.OnPrimaryChange,
			Timeout: f.HookTimeout, Failure: string(f.HookFailure),
		},
		Guard:  guardCommand(f.DataDir, a.level),
		Worker: []string{"/proc/self/exe", "sql-worker"},
		Logger: a.logger(), Version: a.version(),
	}
	if cfg.AuditInterval = f.AuditInterval; cfg.AuditInterval <= 0 {
		// -1 disables the periodic check of page checksums; zero would select the default interval.
		cfg.AuditInterval = -1
	}
	if f.ArchiveTestInterval <= 0 {
		cfg.ArchivePolicy.Test = -1 // -1 disables test restores; zero would select the default.
	}
	if urls := nonEmptyURLs(f.Archive); len(urls) > 0 {
		cfg.Archive, cfg.ArchiveAlso = urls[0], append(cfg.ArchiveAlso, urls[1:]...)
	}
	if err := f.configureProxies(&cfg); err != nil {
		return node.Config{}, err
	}
	for _, s := range f.DB {
		db, err := node.ParseDatabase(s)
		if err != nil {
			return node.Config{}, usageError{err}
		}
		cfg.Databases = append(cfg.Databases, db)
	}
	return cfg, nil
}

// configureProxies copies the proxy flags into cfg.
func (f *nodeFlags) configureProxies(cfg *node.Config) error {
	for _, s := range f.Proxy {
		route, err := proxy.ParseRoute(s)
		if err != nil {
			return usageError{err}
		}
		cfg.Proxies = append(cfg.Proxies, route)
	}
	cfg.ProxyDatabases = f.ProxyDB
	cfg.ProxyRules = proxy.Rules{AlwaysPrimary: f.ProxyAlwaysPrimary, Passthrough: f.ProxyPassthrough, Wait: f.ProxyWait,
		Hold: f.ProxyHold, Sync: f.ProxySync}
	for _, d := range []*time.Duration{&cfg.ProxyRules.Wait, &cfg.ProxyRules.Hold} {
		if *d <= 0 {
			*d = -1 // In the configuration, -1 means "do not wait"; zero would select the default duration.
		}
	}
	return nil
}

// run builds a node configuration with configure and runs the node until it stops, reloading the
// configuration on SIGHUP.
func (a *app) run(configure func(*app) (node.Config, error), model *kong.Application) error {
	a.unblockStderr()
	cfg, err := configure(a)
	if err != nil {
		return err
	}
	if err := cfg.Validate(); err != nil {
		return err
	}
	named, err := cfg.WithDefaults() // Only needed for the node's default name in the messages below.
	if err != nil {
		return err
	}
	for _, w := range slices.Concat(a.settings.misspelledVariables(model), a.secretWarnings(),
		a.settings.unusedKeys(model, a.command), a.settings.homePaths()) {
		cfg.Logger.Warn(w)
	}
	ctx, stopNode := context.WithCancel(a.ctx)
	defer stopNode()
	reload, end := a.reloadOnHangup(ctx, cfg, stopNode)
	defer end()
	cfg.Reload = reload
	cfg.Reread = func() (node.Config, error) {
		next, _, err := a.rereadConfig()
		return next, err
	}
	if err := a.runNode(ctx, cfg); err != nil {
		return fmt.Errorf("run node %s: %w", named.Name, err)
	}
	cfg.Logger.Info("stopped", slog.String("node", named.Name))
	return nil
}

// secretWarnings returns a warning for each secret on the command line, where every user of the host can
// read it. It detects the cluster token, credentials for --changes-to, and the NATS password.
func (a *app) secretWarnings() (warnings []string) {
	for i, arg := range a.args {
		next := ""
		if i+1 < len(a.args) {
			next = a.args[i+1]
		}
		switch {
		case arg == "--token" || strings.HasPrefix(arg, "--token="):
			warnings = append(warnings,
				"the token is on the command line, where every user of this host can read it: put it into a file for --token-file")
		case (arg == "--changes-to" || strings.HasPrefix(arg, "--changes-to=")) && strings.Contains(arg+next, "@") ||
			strings.Contains(arg, "whsec_"):
			warnings = append(warnings,
				"the secret of a receiver of changed rows is on the command line, where every user of this host can read it: put it into a file, or the receiver into the configuration file")
		case (arg == "--nats" || strings.HasPrefix(arg, "--nats=")) && strings.Contains(arg+next, "@"):
			warnings = append(warnings,
				"the password of NATS is on the command line, where every user of this host can read it: put the URL into the configuration file or LSNODE_NATS")
		}
	}
	return warnings
}

// fileMode is a file's permission bits, written in octal.
type fileMode os.FileMode

// String formats m as four octal digits.
func (m fileMode) String() string { return fmt.Sprintf("%04o", uint32(m)) }

// UnmarshalText parses an octal mode such as "0660" or "660".
func (m *fileMode) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 8, 32)
	if err != nil || n > 0o777 {
		return errors.New("want permission bits in octal, such as 0660")
	}
	*m = fileMode(n)
	return nil
}
