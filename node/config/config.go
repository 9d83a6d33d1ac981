package config

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/internal/archiving/fanout"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/walstream"
)

// Database is one SQLite file to replicate.
type Database struct {
	Name string // known in the whole cluster by it; default the file name without extension
	Path string // of the file; on a node that joins, where the copy is to be; required
}

// When an application runs that lives under its node.
const (
	ExecAlways  = "always"
	ExecPrimary = "primary"
)

// When such an application is restarted.
const (
	RestartNever   = "never"
	RestartPromote = "promote"
)

// DefaultFileMode is that of copies.
const DefaultFileMode = 0o644

// Config is all that a node is told. [Run] takes it as it is, fills in the
// defaults and validates it once.
type Config struct {
	Name      string     // label for people, unique among live nodes; default the host's name
	DataDir   string     // this node's state: ID, token, Raft, log; made if absent; required
	Databases []Database // files to replicate; default none
	// DBDir is watched for databases, and is the home of new copies; default none watched, copies in DataDir/db
	DBDir  string
	Listen string // node-to-node, HOST:PORT, TCP and UDP; default 0.0.0.0:7400
	// Advertise is the HOST:PORT by which other nodes reach Listen; default Listen, or this host's address if that is
	// unspecified
	Advertise string
	HTTP      string // HOST:PORT of the endpoints for people and probes; default 127.0.0.1:7480
	// HTTPCert is the file of the certificate with which HTTP is served over TLS; read again when it changes; default
	// none: plain HTTP
	HTTPCert     string
	HTTPKey      string   // file of its key; required with it
	HTTPClientCA string   // file of authorities of which clients need a certificate; default none: they need none
	Archive      string   // URL of the archive; default none
	ArchiveAlso  []string // URLs of further places that get all that Archive gets, each by itself; default none
	// ArchiveVotes has Archive vote where two hosts do, or not any more; one node that says so is enough; default as
	// the cluster has it
	ArchiveVotes  *bool
	ArchivePolicy policy.Policy // default each field's
	// Adopt has a new cluster take an archive over that is another's, with the databases in it; default false
	Adopt     bool
	NATS      string // URL of an external NATS server; default embedded
	Token     string // the cluster's secret; default the one in DataDir, or a new one for a new cluster
	Nonvoter  bool   // stay a read replica that is never primary; default false
	NoPromote bool   // vote, and never be primary; default false
	// Witness has the node vote, keep no databases and never be primary; what joined as a witness stays one; default false
	Witness  bool
	Priority int // of nodes that have everything the one with the highest becomes primary; default 0
	// Peers are HOST:PORT of members to join through, dns:NAME:PORT or srv:NAME; default none: a new cluster of one, or
	// resume
	Peers  []string
	OrJoin bool // where the cluster of the archive lives a new node joins it; default false: it ends
	// Expect is how many nodes begin a cluster together, if their peers know none; default 0: none begins one
	Expect    int
	Timing    string      // lease and election times that adapt ("auto") or are fixed ("lan", "wan"); default auto
	FileMode  os.FileMode // permission bits of copies, their -wal and -shm; default 0644
	FileGroup string      // group of copies, name or number; default the process's
	LogBytes  int64       // bytes that the log of transactions may take on disk; default 1 GiB
	// Replace puts aside an existing file where a copy is to be, or a database to be restored; default false
	Replace bool
	Exec    string // shell command of an application to run; default none
	// ExecOn says when it runs: "always" the node does, or while it is "primary" with its databases open; default always
	ExecOn string
	// ExecRestart says when it is restarted: "never", or at a "promote", once the databases are open; default never
	ExecRestart string
	// Changes names the databases, with * for any text, of which a list of changed rows is kept; default none
	Changes      []string
	ChangesKeep  time.Duration // how far back each of these lists goes; default 7 days
	ChangesBytes int64         // how many bytes each may have on disk; default 1 GiB
	// ChangesTo are the receivers of these lists, each NAME=URL#OPTIONS as [send.ParseReceiver] reads it; default
	// none
	ChangesTo []string
	Extension bool  // listen beside each database for applications that load lsnode.so; default false
	Hooks     Hooks // commands to run when roles change; default none
	// Guard is the program and arguments of the guard, which calls guard.Watch; default none: this node is not guarded
	Guard []string
	// Worker is the program and arguments of the process that runs clients' SQL, which calls engine.Main; default none:
	// only other nodes run it
	Worker []string
	// Reload brings whole configurations: new databases, ArchivePolicy and the files that HTTP needs hold from then on,
	// other changes are said in the log; default none
	Reload <-chan Config
	// AuditInterval is how long a round takes in which every page of all databases
	// is read from disk and compared with its checksum; negative: never; default 24h.
	AuditInterval time.Duration
	// NATSCredentials, NATSNkey and NATSCA are files for the external NATS server: a user's credentials
	// (.creds) or the seed of its nkey, and the authorities of the server's certificate.
	// They are read again for each connection. Default none, and the system's authorities.
	NATSCredentials, NATSNkey, NATSCA string
	// ArchiveRecipients are for whom the archive is encrypted: public keys of age or SSH. ArchiveIdentities
	// are files of private keys that read it; one of them has to belong to a recipient. Default none, and not
	// encrypted.
	ArchiveRecipients, ArchiveIdentities []string
	// HTTPAdminTokenFile and HTTPReadTokenFile hold tokens, one in each line, that open
	// the endpoints beside the cluster's token: for everything, or for reading. With a
	// file of the latter nobody else may read. Default none: reading is open.
	HTTPAdminTokenFile, HTTPReadTokenFile string
	// HTTPSQLTokenFile holds tokens that open databases for SQL, each with what it opens: a line is TOKEN
	// DATABASE:read or TOKEN DATABASE:write, where * stands for any text. Default none: only the cluster's token does.
	HTTPSQLTokenFile string
	// SQLIdle is how long a transaction of an SQL client may be silent once it has written, and SQLTime how long it, or a
	// single write, may take: the application on the primary waits meanwhile. SQLMemory is how many bytes
	// SQLite may take for all these clients. Default 2s, 10s, 256 MiB.
	SQLIdle, SQLTime time.Duration
	SQLMemory        int64
	// Proxies are listened on in front of this node's applications; their order is the
	// same on all nodes. ProxyRules are those of all of them.
	Proxies        []proxy.Route // default none
	ProxyRules     proxy.Rules   // default each field's
	ProxyDatabases []string      // names of the databases behind them; default all
	Logger         *slog.Logger  // default slog.Default()
	Version        string        // shown to people and other nodes; default: that of this module

	// DBDirNested has databases taken from the folders below DBDir too, one folder a tenant, say.
	// TENANT/app.db is called TENANT--app, and is at the same place on every node that says so. Default false.
	DBDirNested bool
	// Take says which databases a read replica takes: those of which the name fits a pattern, in which
	// * stands for any text. Default all.
	Take []string

	// Embedded says that the application is in this process, and opens its databases through the
	// same SQLite library. node.Start sets it. Default false.
	Embedded bool
}

// WithDefaults returns the configuration with each field that is zero set to
// its default, and paths made absolute.
func (c Config) WithDefaults() (Config, error) {
	if c.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return c, fmt.Errorf("take the host's name as the node's: %w; give --name", err)
		}
		c.Name = host
	}
	c.Listen = cmp.Or(c.Listen, "0.0.0.0:7400")
	c.HTTP = cmp.Or(c.HTTP, "127.0.0.1:7480")
	c.Timing = cmp.Or(c.Timing, "auto")
	c.ExecOn = cmp.Or(c.ExecOn, ExecAlways)
	c.ExecRestart = cmp.Or(c.ExecRestart, RestartNever)
	c.Hooks.Failure = cmp.Or(c.Hooks.Failure, HookIgnore)
	c.Hooks.Timeout = cmp.Or(c.Hooks.Timeout, 30*time.Second)
	c.Version = cmp.Or(c.Version, moduleVersion())
	c.AuditInterval = cmp.Or(c.AuditInterval, 24*time.Hour)
	c.ArchivePolicy = c.ArchivePolicy.WithDefaults()
	c.SQLIdle, c.SQLTime, c.SQLMemory = cmp.Or(c.SQLIdle, 2*time.Second), cmp.Or(c.SQLTime, 10*time.Second),
		cmp.Or(c.SQLMemory, 256<<20)
	c.LogBytes, c.ChangesBytes = cmp.Or(c.LogBytes, 1<<30), cmp.Or(c.ChangesBytes, 1<<30)
	c.ChangesKeep = cmp.Or(c.ChangesKeep, 7*24*time.Hour)
	c.FileMode = cmp.Or(c.FileMode, DefaultFileMode)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	var err error
	for _, p := range []*string{&c.DataDir, &c.DBDir} {
		if *p != "" && err == nil {
			*p, err = filepath.Abs(*p)
		}
	}
	databases := make([]Database, len(c.Databases))
	for i, db := range c.Databases {
		db.Name = cmp.Or(db.Name, DatabaseName(db.Path))
		if db.Path != "" && err == nil {
			db.Path, err = filepath.Abs(db.Path)
		}
		databases[i] = db
	}
	c.Databases = databases
	if err != nil {
		return c, fmt.Errorf("make paths absolute: %w", err)
	}
	return c, nil
}

// ErrConfig is wrapped by everything that [Config.Validate] returns: the
// configuration can't work on any machine at any time.
var ErrConfig = errors.New("configuration")

var nodeName = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// Validate says what is wrong with the configuration, all at once, without
// looking at any file. It wraps [ErrConfig].
func (c Config) Validate() error {
	c, err := c.WithDefaults()
	errs := []error{err}
	if !nodeName.MatchString(c.Name) {
		errs = append(errs, fmt.Errorf("name %q: want 1 to 64 letters, digits, dots, underscores or hyphens", c.Name))
	}
	if c.DataDir == "" {
		errs = append(errs, errors.New("data dir is missing: name a directory of this node's own with --data-dir"))
	}
	errs = append(errs, c.validateAddresses()...)
	errs = append(errs, c.validatePorts()...)
	errs = append(errs, c.validateDatabases()...)
	errs = append(errs, c.validateWitness()...)
	if c.Expect < 0 || c.Expect > 0 && (len(c.Peers) == 0 || c.Token == "" || c.Nonvoter) {
		errs = append(errs,
			fmt.Errorf("expected nodes %d: to begin a cluster together all nodes need peers by which they find each other (--peers), "+
				"one token (--token-file), and votes (no --nonvoter)", c.Expect))
	}
	errs = append(errs, oneOf("timing", c.Timing, "auto", "lan", "wan"),
		oneOf("exec on", c.ExecOn, ExecAlways, ExecPrimary),
		oneOf("exec restart", c.ExecRestart, RestartNever, RestartPromote),
		oneOf("hook failure", c.Hooks.Failure, HookIgnore, HookStepDown))
	if c.Hooks.Timeout < 0 {
		errs = append(errs, fmt.Errorf("hook timeout %s: want more than none", c.Hooks.Timeout))
	}
	errs = append(errs, fanout.Validate(c.Archives())...)
	if c.Archive == "" && len(c.ArchiveAlso) > 0 {
		errs = append(errs, errors.New("archive: further places are named, and no first one"))
	}
	if c.Adopt && c.Archive == "" {
		errs = append(errs, errors.New("an archive is to be adopted and none is named: name it with --archive"))
	}
	if c.ArchiveVotes != nil && *c.ArchiveVotes {
		errs = append(errs, c.validateVote())
	}
	errs = append(errs, c.ArchivePolicy.Validate())
	errs = append(errs, c.validateTenants()...)
	errs = append(errs, c.validateProxies()...)
	errs = append(errs, c.validateHTTP()...)
	errs = append(errs, c.validateNATS()...)
	errs = append(errs, c.validateSeals()...)
	if c.LogBytes < 1<<20 {
		errs = append(errs, fmt.Errorf("log bytes %d: want at least 1048576", c.LogBytes))
	}
	if c.FileMode&^0o666 != 0 || c.FileMode&0o600 != 0o600 {
		errs = append(errs,
			fmt.Errorf("file mode %#o: want permission bits such as 0660: the owner reads and writes, nobody executes",
				uint32(c.FileMode)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	return nil
}

// oneOf rejects a setting that is none of two or more words.
func oneOf(what, value string, words ...string) error {
	if last := len(words) - 1; !slices.Contains(words, value) {
		return fmt.Errorf("%s %q: want %s or %s", what, value, strings.Join(words[:last], ", "), words[last])
	}
	return nil
}

func (c Config) validateAddresses() (errs []error) {
	check := func(what, address string, dialled bool) {
		if err := checkAddress(address, dialled); err != nil {
			errs = append(errs, fmt.Errorf("%s %q: %w", what, address, err))
		}
	}
	check("listen address", c.Listen, false)
	check("http address", c.HTTP, false)
	if c.Advertise != "" {
		check("advertised address", c.Advertise, true)
	}
	for _, peer := range c.Peers {
		if !strings.HasPrefix(peer, "dns:") && !strings.HasPrefix(peer, "srv:") {
			check("peer", peer, true)
		} else if err := cluster.ValidatePeer(peer); err != nil {
			errs = append(errs, fmt.Errorf("peer %q: %w", peer, err))
		}
	}
	return errs
}

// checkAddress refuses what is not HOST:PORT; what others dial needs a host and
// a port that say where.
func checkAddress(address string, dialled bool) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return errors.New("want HOST:PORT")
	}
	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return fmt.Errorf("port %q: want a number up to 65535", port)
	}
	if !dialled {
		return nil
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		return errors.New("want a host that other nodes can reach")
	}
	if n == 0 {
		return errors.New("want a port other than 0")
	}
	return nil
}

func (c Config) validateDatabases() (errs []error) {
	names, paths := map[string]string{}, map[string]string{}
	for _, db := range c.Databases {
		if db.Path == "" {
			errs = append(errs, fmt.Errorf("database %q: path is missing", db.Name))
			continue
		}
		if !walstream.ValidName(db.Name) {
			errs = append(errs,
				fmt.Errorf("database %s: name %q: want 1 to 64 letters, digits, dots, underscores or hyphens; name it with NAME=PATH",
					db.Path, db.Name))
			continue
		}
		if other, ok := names[db.Name]; ok {
			errs = append(errs, fmt.Errorf("databases %s and %s have one name, %q: name one of them otherwise with NAME=PATH",
				other, db.Path, db.Name))
		}
		if other, ok := paths[db.Path]; ok && other != db.Name {
			errs = append(errs, fmt.Errorf("database %s has two names, %q and %q: give it once", db.Path, other, db.Name))
		}
		names[db.Name], paths[db.Path] = db.Path, db.Name
	}
	return errs
}

// CopyPath is where a copy of a database goes that this node was given no path
// for.
func (c Config) CopyPath(name string) string { return c.CopyPlace(name, "") }

// CopyPlace is [Config.CopyPath] of a database whose file is called so where it was registered. By
// what is no such name, or none, it is NAME.db.
func (c Config) CopyPlace(name, file string) string {
	extension, fits := strings.CutPrefix(file, name)
	if !fits || FileName(name, file) != file {
		extension = ".db"
	}
	if c.DBDir != "" && c.DBDirNested {
		return filepath.Join(c.DBDir, tenantPath(name)+extension)
	}
	if c.DBDir != "" {
		return filepath.Join(c.DBDir, name+extension)
	}
	return filepath.Join(c.DataDir, "db", name+extension)
}

// FileName returns how copies of a database are called whose file is at a path: NAME with the
// extension of that. One that has another sign than letters and digits is replaced.
func FileName(name, path string) string {
	switch extension := filepath.Ext(path); {
	case fileExtension.MatchString(extension), extension == "" && !strings.Contains(name, "."):
		return name + extension
	}
	return name + ".db"
}

var fileExtension = regexp.MustCompile(`^\.[A-Za-z0-9]{1,16}$`)

// DatabaseName is the name that a database has by default: its file name
// without extension.
func DatabaseName(path string) string {
	base := filepath.Base(path)
	return cmp.Or(strings.TrimSuffix(base, filepath.Ext(base)), base)
}

// ParseDatabase reads "[NAME=]PATH". What stands before the first "=" is a name
// only if it can be one, so that a path may contain the sign.
func ParseDatabase(s string) (Database, error) {
	if name, path, ok := strings.Cut(s, "="); ok && walstream.ValidName(name) {
		if path == "" {
			return Database{}, fmt.Errorf("parse database %q: path is missing after %q", s, name+"=")
		}
		return Database{Name: name, Path: path}, nil
	}
	if s == "" {
		return Database{}, errors.New("parse database: path is missing")
	}
	return Database{Name: DatabaseName(s), Path: s}, nil
}
