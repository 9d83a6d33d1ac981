package testcluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/ports"
)

// DatabaseName is the name of a cluster's default database.
const DatabaseName = "app"

// Options configures a cluster.
type Options struct {
	Binary    string       // path of the lsnode binary
	Dir       string       // existing directory for all of the cluster's files
	Apps      app.Launcher // Apps launches the test applications as separate processes.
	Size      int          // number of nodes; default 3
	Namespace bool         // give each node a network namespace instead of using loopback
	// Spare is the number of extra hosts to add to the virtual network if Namespace is set. No node runs on
	// them.
	Spare     int
	Nonvoters bool // Every node except the first joins as a nonvoter.
	Disks     bool // run each node on a [Host], a simulated machine that can lose power
	// Small, if not 0, gives each node two tmpfs file systems ([SmallDisk]) of this many bytes each: one for
	// its data directory and one for its databases.
	Small int64
	// Accounts is the number of accounts that the bank test application has in each database; default 200.
	Accounts  int64
	Databases []string // database names; default DatabaseName only
	// Disk, if not 0, gives each node one tmpfs of this many bytes for its data directory and databases.
	Disk int64
	// Slow, if not 0, gives each node one [SlowDisk] of this many bytes for its data directory and databases.
	Slow int64
	Args []string // extra flags for every node
	Nice int      // Nice is added to the nice value (CPU priority) of every node process, if the system permits it.
	Env  []string // extra environment variables for every node
}

// Cluster is a set of lsnode processes for a test. They replicate the databases of a test application that
// simulates a bank. A Cluster is not safe for concurrent use, but other goroutines may use its nodes.
type Cluster struct {
	Options
	Nodes   []*Node
	Hosts   []*Host               // Simulated machine of each node; nil unless Options.Disks is set.
	Network *Network              // Virtual network between the nodes; nil unless Options.Namespace is set.
	small   map[string]*SmallDisk // Disks created for Options.Small, keyed by mount point.
	slow    map[string]*SlowDisk  // Disks created for Options.Slow, keyed by node name.
}

// New creates a cluster without starting it. It assigns addresses, creates directories, and creates the first
// node's databases with the tables of the bank test application.
func New(o Options) (*Cluster, error) {
	if o.Size == 0 {
		o.Size = 3
	}
	if o.Accounts == 0 {
		o.Accounts = 200
	}
	if o.Databases == nil {
		o.Databases = []string{DatabaseName}
	}
	c := &Cluster{Options: o, small: map[string]*SmallDisk{}, slow: map[string]*SlowDisk{}}
	free, err := ports.Free(2 * o.Size)
	if err != nil {
		return nil, err
	}
	if o.Namespace {
		if c.Network, err = NewNetwork(o.Size + o.Spare); err != nil {
			return nil, err
		}
	}
	if err := c.mountDisks(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	for i := range o.Size {
		n := NewNode(c.config(i, free))
		c.Nodes = append(c.Nodes, n)
		if err := c.mount(n); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	for _, name := range o.Databases {
		path := c.Nodes[0].DB(name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return nil, errors.Join(fmt.Errorf("make cluster: %w", err), c.Close())
		}
		if err := app.Prepare(path, o.Accounts); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// mount creates and mounts n's own file systems if Options.Disks, Options.Slow or Options.Small is set.
func (c *Cluster) mount(n *Node) error {
	if c.Disks {
		h, err := newHost(n, hostDir(filepath.Join(c.Dir, n.Name)))
		if err != nil {
			return err
		}
		c.Hosts = append(c.Hosts, h)
	}
	if c.Slow > 0 {
		d, err := NewSlowDisk(c.Apps, c.disk(n.Name)+".img", c.disk(n.Name), c.Slow)
		if err != nil {
			return err
		}
		c.slow[n.Name] = d
	}
	if c.Small == 0 {
		return nil
	}
	for _, dir := range []string{n.DataDir, filepath.Dir(n.DB(DatabaseName))} {
		d, err := NewSmallDisk(dir, c.Small)
		if err != nil {
			return err
		}
		c.small[dir] = d
	}
	return nil
}

// DataDisk returns the file system that holds n's data directory, or nil if Options.Small is not set.
func (c *Cluster) DataDisk(n *Node) *SmallDisk { return c.small[n.DataDir] }

// DatabaseDisk returns the file system that holds n's databases, or nil if Options.Small is not set.
func (c *Cluster) DatabaseDisk(n *Node) *SmallDisk { return c.small[filepath.Dir(n.DB(DatabaseName))] }

// config returns the configuration of node i, counted from 0. The first node bootstraps the cluster, and
// the others join it.
func (c *Cluster) config(i int, ports []int) NodeConfig {
	name := fmt.Sprintf("n%d", i+1)
	dir := filepath.Join(c.Dir, name)
	disk := dir
	switch {
	case c.Disks:
		disk = hostDir(dir)
	case c.Disk > 0, c.Slow > 0:
		disk = c.disk(name)
	}
	n := NodeConfig{
		Name: name, Binary: c.Binary, DataDir: filepath.Join(disk, "data"), LogFile: filepath.Join(dir, "lsnode.log"),
		Args: slices.Clone(c.Args), Env: slices.Clone(c.Env), Nice: c.Nice,
	}
	for _, db := range c.Databases {
		n.Databases = append(n.Databases, db+"="+filepath.Join(disk, "app", db+".db"))
	}
	if c.Network != nil {
		n.Space, n.HTTP = c.Network.Space(i+1), "127.0.0.1:7480"
		n.Listen = c.Network.Address(i+1) + ":7400"
	} else {
		n.Listen = fmt.Sprintf("127.0.0.1:%d", ports[2*i])
		n.HTTP = fmt.Sprintf("127.0.0.1:%d", ports[2*i+1])
	}
	if i > 0 {
		n.Peers = []string{c.Nodes[0].Listen}
		n.TokenFile = filepath.Join(c.Nodes[0].DataDir, "cluster.token")
		n.Nonvoter = c.Nonvoters
	}
	return n
}

// Start starts the first node and waits until it is primary. It then starts the other nodes and waits as
// [Cluster.WaitSettled] does. If a node exits in the meantime, Start fails immediately with an excerpt of
// that node's log.
func (c *Cluster) Start(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := c.start(ctx, func(n *Node) {
		if err := n.WaitExit(ctx); ctx.Err() == nil {
			cancel(fmt.Errorf("node %s ended by itself: %v\n%s", n.Name, err, logExcerpt(n.LogTail(1<<30), 4<<10)))
		}
	})
	if cause := context.Cause(ctx); err != nil && cause != nil {
		return fmt.Errorf("start the cluster: %w: %w", cause, err)
	}
	return err
}

// start implements Start. For each node that it starts, it calls the watch function in a new goroutine.
func (c *Cluster) start(ctx context.Context, watch func(*Node)) error {
	if err := c.Nodes[0].Start(); err != nil {
		return err
	}
	go watch(c.Nodes[0])
	if _, err := c.Nodes[0].WaitFor(ctx, "a primary", c.isPrimary); err != nil {
		return err
	}
	for _, n := range c.Nodes[1:] {
		if err := c.StartNode(n); err != nil {
			return err
		}
		go watch(n)
	}
	return c.WaitSettled(ctx)
}

// StartNode creates n's database directory if necessary and starts n. The node may be new or may have run
// before.
func (c *Cluster) StartNode(n *Node) error {
	if err := os.MkdirAll(filepath.Dir(n.DB(DatabaseName)), 0o755); err != nil {
		return fmt.Errorf("start node %s: %w", n.Name, err)
	}
	return n.Start()
}

// isPrimary reports whether s is the status of a primary that accepts writes to all databases.
func (c *Cluster) isPrimary(s Status) bool { return s.Role == "primary" && c.allInState(s, "primary") }

// isFollowing reports whether s is the status of a follower whose databases are all in the "streaming" state.
func (c *Cluster) isFollowing(s Status) bool {
	return s.Role == "follower" && c.allInState(s, "streaming")
}

func (c *Cluster) allInState(s Status, state string) bool {
	for _, name := range c.Databases {
		if s.Database(name).State != state {
			return false
		}
	}
	return true
}

// IsPrimary reports whether s is the status of a primary that accepts writes to the default database.
func IsPrimary(s Status) bool {
	return s.Role == "primary" && s.Database(DatabaseName).State == "primary"
}

// IsFollowing reports whether s is the status of a follower whose default database is in the "streaming" state.
func IsFollowing(s Status) bool {
	return s.Role == "follower" && s.Database(DatabaseName).State == "streaming"
}

// WaitSettled waits until one running node is primary and all other running nodes stream from it. If the
// cluster has three or more members, it also waits until those followers are voters, except for nodes
// configured with NodeConfig.Nonvoter.
func (c *Cluster) WaitSettled(ctx context.Context) error {
	for {
		primary, err := c.WaitPrimary(ctx)
		if err != nil {
			return err
		}
		if same, err := c.allFollow(ctx, primary); same || err != nil {
			return err
		}
	}
}

// allFollow waits until all other running nodes follow the given primary. It returns false if it finds that one
// of those nodes has become primary instead.
func (c *Cluster) allFollow(ctx context.Context, primary *Node) (bool, error) {
	for _, n := range c.Nodes {
		if n == primary || !n.Running() {
			continue
		}
		s, err := n.WaitFor(ctx, "following", func(s Status) bool {
			return s.Role == "primary" || c.isFollowing(s) && (n.Nonvoter || len(s.Nodes) < 3 || s.Peer(n.Name).Voter)
		})
		if s.Role == "primary" || err != nil {
			return false, err
		}
	}
	return true, nil
}

// WaitPrimary waits until a running node is primary, and returns that node. It ignores the nodes passed as
// arguments.
func (c *Cluster) WaitPrimary(ctx context.Context, except ...*Node) (*Node, error) {
	for {
		n, seen := c.PrimaryNow(ctx, except...)
		if n != nil {
			return n, nil
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for a primary: %w; last: %s", ctx.Err(), seen)
		case <-time.After(statusPoll):
		}
	}
}

// PrimaryNow returns a running node that reports being primary for all databases. It ignores the nodes passed
// as arguments. If it finds no primary, it returns nil and a summary of the nodes' states.
func (c *Cluster) PrimaryNow(ctx context.Context, except ...*Node) (*Node, string) {
	var seen []string
	for _, n := range c.Nodes {
		if slices.Contains(except, n) || !n.Running() {
			continue
		}
		s, err := n.Status(ctx)
		if err == nil && c.isPrimary(s) {
			return n, ""
		}
		seen = append(seen, fmt.Sprintf("%s: %s, %s, %v", n.Name, s.Role, s.Database(DatabaseName).State, err))
	}
	return nil, strings.Join(seen, "; ")
}

// Heir waits for a failover and returns the new primary, with the time at which its writes began to succeed.
//
// Each node runs an application that keeps trying to write. The new primary is a node, other than the old one,
// that commits after the given [app.Clock] time.
func Heir(ctx context.Context, writers map[*Node]*app.Child, old *Node, since int64) (*Node, int64, error) {
	for {
		for n, c := range writers {
			if last := c.Last(); n != old && last.Last > since {
				return n, last.First, nil
			}
		}
		select {
		case <-ctx.Done():
			return nil, 0, fmt.Errorf("wait for a commit on another node than %v: %w", old, ctx.Err())
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// WaitEqual waits until all running nodes report the same TXID and checksum for the named database, and its
// state is "primary" or "streaming" on each. The caller must stop all writers first, or the positions may never
// match.
func (c *Cluster) WaitEqual(ctx context.Context, name string) (DatabaseStatus, error) {
	for {
		var all []DatabaseStatus
		equal := true
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			s, err := n.Status(ctx)
			d := s.Database(name)
			all = append(all, d)
			equal = equal && err == nil && (d.State == "primary" || d.State == "streaming") &&
				d.TXID == all[0].TXID && d.Checksum == all[0].Checksum
		}
		if equal && len(all) > 0 {
			return all[0], nil
		}
		select {
		case <-ctx.Done():
			return DatabaseStatus{}, fmt.Errorf("wait until all nodes are equal: %w; last: %+v", ctx.Err(), all)
		case <-time.After(statusPoll):
		}
	}
}

// Logs returns an excerpt of each node's log. The size argument limits each excerpt, in bytes.
func (c *Cluster) Logs(size int64) string {
	var b strings.Builder
	for _, n := range c.Nodes {
		fmt.Fprintf(&b, "---- log of %s (running: %v)\n%s\n", n.Name, n.Running(), logExcerpt(n.LogTail(1<<30), int(size)))
	}
	return b.String()
}

// crashHeader matches the first line of a Go crash report. Showing only the end of a log would miss that line,
// because a long goroutine dump follows it.
var crashHeader = lazyregexp.New(`(?m)^(fatal error|panic|SIG[A-Z]+|unexpected fault address|runtime): `)

// logExcerpt returns at most size bytes of log. If the log contains a crash report, the excerpt starts
// shortly before the first one. Otherwise it is the end of the log.
func logExcerpt(log string, size int) string {
	if at := crashHeader.FindStringIndex(log); at != nil {
		from := max(0, at[0]-size/4)
		return log[from:min(len(log), from+size)]
	}
	return log[max(0, len(log)-size):]
}

// Close kills all nodes and their guard (watchdog) processes, removes the network, and unmounts the nodes' file
// systems. It leaves other files in place. The caller must stop the applications first.
func (c *Cluster) Close() error {
	var errs []error
	for _, d := range c.slow {
		d.unblock()
	}
	for _, n := range c.Nodes {
		n.Kill()
		n.statusClient.CloseIdleConnections()
		errs = append(errs, n.KillGuards())
	}
	for _, h := range c.Hosts {
		errs = append(errs, h.disk.PowerOff())
	}
	for _, d := range c.slow {
		errs = append(errs, d.Close())
	}
	for _, d := range c.small {
		errs = append(errs, d.Close())
	}
	if c.Network != nil {
		errs = append(errs, c.Network.Close())
	}
	errs = append(errs, c.unmountDisks())
	return errors.Join(errs...)
}

// cutName parses spec, a --db flag value of the form [NAME=]PATH. It returns PATH and reports whether spec
// is for the named database.
func cutName(spec, name string) (string, bool) {
	got, path, ok := strings.Cut(spec, "=")
	if !ok {
		return spec, strings.TrimSuffix(filepath.Base(spec), filepath.Ext(spec)) == name
	}
	return path, got == name
}
