// Package initial decides which host's existing SQLite file provides the initial content of a new database. The
// primary then adopts that file, which means that it starts replicating it.
//
// The primary first asks every host whether that host has a file with rows. The result depends on how many
// hosts do:
//
//	none                the primary proceeds with its own file
//	one                 that file is adopted, and its host becomes primary if necessary
//	several, all equal  one file is adopted, and the others become replicas without a transfer
//	several, different  no file is adopted until the operator chooses with "lsnode switchover --to NODE"
//
// Invariants:
//   - During a comparison, each host write-locks its file, so the file stays unchanged until the decision. If
//     the host restarts meanwhile, it locks and reads the file again.
//   - The decision waits for an unreachable host in only two cases: the cluster is being created, or several
//     hosts are known to have files. The wait ends when every host responds or the operator chooses a file.
//   - The hosts record on disk that the decision is pending, so a restart or failover cannot end the wait
//     early.
//   - The operator chooses a file by requesting a switchover to its host, or by running "lsnode register" for
//     that file. A failover or a handover at shutdown is not a choice.
//   - A differing file that was not chosen is renamed, never deleted.
package initial

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// callTimeout is the timeout for ordinary, quick requests to other hosts.
	callTimeout = 5 * time.Second
	// readTimeout limits a request that makes a host read its whole database file to compute the checksum.
	// After a timeout the host continues reading, so that a later request can get the result.
	readTimeout = time.Minute
)

// A Files value selects the initial content of a new database from the hosts' existing SQLite files. On the
// primary, it compares those files. On other nodes, it responds to the primary's requests. It is safe for
// concurrent use.
type Files struct {
	*role.Roles
	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	// The primary can ask this node to describe its existing file for a new database. The reading map holds the
	// names of the databases for which such a request is in progress, so that two requests do not read one file
	// concurrently.
	reading sync.Map

	mu sync.Mutex
	// The number of active [Files.Prefer] calls, by database. Guarded by mu.
	chosen map[string]int
}

// New returns a Files for this node.
func New(r *role.Roles) *Files {
	life, cancel := context.WithCancel(context.Background())
	return &Files{Roles: r, ctx: life, cancel: cancel, chosen: map[string]int{}}
}

// Close cancels the work that f is doing for other nodes, such as computing the checksum of a database file. f
// may be nil.
func (f *Files) Close() {
	if f != nil {
		f.cancel()
	}
}

// Expect postpones replication of the configured databases until the given number of hosts have joined. Any of
// those hosts may have an existing file with a database's initial content.
//
// A node calls Expect just before it bootstraps a cluster. Expect does nothing for a single host.
func (f *Files) Expect(hosts int) error {
	for name := range f.Databases.Registry.Local() {
		if d := f.Databases.Peek(name); d != nil && hosts > 1 {
			if err := d.Unadopted.RecordComparison(dbfile.Comparison{Bootstrap: true, Hosts: hosts}); err != nil {
				return fmt.Errorf("bootstrap database %s: %w", name, err)
			}
		}
	}
	return nil
}

// Compare makes one attempt to decide which host's file provides the initial content of a new database. The
// primary calls Compare while it has no transaction log for that database. The result is one of:
//   - a Holder that names another host: that host has the selected file and must become primary.
//   - an empty Holder: no change of primary is needed, and this node can open the database.
//   - an error: the decision must wait, for example because the files differ.
func (f *Files) Compare(ctx context.Context, d *database.Database) (source Holder, err error) {
	own, err := d.Unadopted.Comparison()
	if err != nil {
		return Holder{}, err
	}
	registered := f.Cluster.State().IsRegistered(d.Name)
	if own == nil && (registered || f.isChosen(d.Name)) {
		return Holder{}, nil
	}
	hosts := f.hosts()
	f.requestReports(ctx, hosts, request{Database: d.Name}, func(host) bool { return true })
	pending := merge(hosts)
	if i := slices.IndexFunc(hosts, func(h host) bool { return h.Logged }); i >= 0 {
		return f.adoptedElsewhere(ctx, d, hosts[i].id, pending != nil, registered)
	}
	if pending != nil && pending.Several {
		f.requestReports(ctx, hosts, request{Database: d.Name, Freeze: true}, func(h host) bool { return h.Rows })
	}
	v := decide(hosts, pending)
	if pending == nil || ctx.Err() != nil {
		return v.source, ctx.Err()
	}
	// The Blocking field keeps the primary from reporting itself as writable until a host's file is chosen as
	// this database's initial content. Set the field only for a new or empty cluster. Otherwise, adding a
	// database would take the existing databases out of service.
	o := outcome{Database: d.Name, Pending: pending, Wait: v.wait, Conflict: v.conflict,
		Blocking: pending.Bootstrap || len(f.Cluster.State().Databases) == 0}
	if v.source.ID != "" {
		// The database will start from another host's file, so that host must first become primary. Until then,
		// the followers' status must keep showing why the database is read-only. Sending the decision to the
		// followers would clear that explanation, so do not send it yet.
		return v.source, record(d, o)
	}
	if v.wait == "" && len(withRows(hosts)) < 2 {
		o.Pending = nil
	}
	f.announce(ctx, hosts, o)
	return Holder{}, errors.Join(o.err(), record(d, o))
}

// adoptedElsewhere handles a database that is missing from this node's transaction log but present in another
// node's. An earlier primary has thus already picked a host's file as the database's initial content. That file
// wins, even if some hosts still record the choice as pending.
func (f *Files) adoptedElsewhere(ctx context.Context, d *database.Database, holder string,
	pending, registered bool) (source Holder, err error) {
	switch {
	case !pending:
		return Holder{}, nil
	case !registered:
		return Holder{ID: holder}, nil
	}
	never := func(context.Context, walstream.Checksum) (walstream.Position, error) {
		return walstream.Position{}, nil
	}
	// This node will download the database, so its own file must be renamed first. ResolveComparison does that
	// if its callback does not recognize the file's checksum. The callback defined above recognizes none. The
	// file is left in place if it has changed since the hosts compared their files.
	return Holder{}, d.Unadopted.ResolveComparison(ctx, never)
}

// hosts returns the permanent members that store databases.
func (f *Files) hosts() (all []host) {
	for _, m := range f.Cluster.State().Permanent() {
		if self := m.ID == f.Cluster.Self(); !m.Witness {
			all = append(all, host{id: m.ID, name: m.Name, self: self,
				eligible: self || eligible(m)})
		}
	}
	return all
}

// eligible reports whether a member can become primary.
func eligible(m state.Node) bool { return !m.Witness && !m.Nonvoter && !m.NoPromote }

// requestReports concurrently asks the selected hosts to describe their database file. It stores each response
// or error in the hosts slice.
func (f *Files) requestReports(ctx context.Context, hosts []host, r request, selected func(host) bool) {
	timeout := callTimeout
	if r.Freeze {
		timeout = readTimeout
	}
	remote, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var calls sync.WaitGroup
	defer calls.Wait()
	for i := range hosts {
		if h := &hosts[i]; selected(*h) {
			calls.Go(func() {
				var got report
				if h.self {
					got, h.err = f.report(ctx, r)
				} else {
					h.err = f.call(remote, h.id, methodReport, r, &got)
				}
				if h.err == nil {
					h.report = got
				}
			})
		}
	}
}

// announce tells the other hosts the result of an attempt to choose the initial content of a new database. A
// failed RPC is only logged. Until the choice is made, the primary keeps trying and sends a fresh result.
func (f *Files) announce(ctx context.Context, hosts []host, o outcome) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, h := range hosts {
		if h.self {
			continue
		}
		calls.Go(func() {
			if err := f.call(ctx, h.id, methodOutcome, o, nil); err != nil {
				f.Shared.Logger.Debug("cannot send the outcome of a comparison", "node", h.name, "error", err)
			}
		})
	}
}

var errUnreachable = errors.New("it does not respond")

// call sends an RPC to a member, and fails if the member is down or still starting.
func (f *Files) call(ctx context.Context, id, method string, in, out any) error {
	if !f.Cluster.Alive(id) {
		return errUnreachable
	}
	if err := f.Cluster.Call(ctx, id, method, in, out); rpc.Code(err) != rpc.CodeUnknownMethod {
		return err
	}
	return errUnreachable
}

// The merge function combines the hosts' reports on a new database into one [dbfile.Comparison]. A non-nil
// result means that the primary must compare the hosts' files to choose the database's initial content. That is
// necessary if several hosts have data, or if any host reports that an earlier comparison did not finish.
func merge(hosts []host) *dbfile.Comparison {
	c := dbfile.Comparison{Several: len(withRows(hosts)) > 1}
	pending := c.Several
	for _, h := range hosts {
		if p := h.Pending; p != nil {
			pending = true
			c = dbfile.Comparison{Bootstrap: c.Bootstrap || p.Bootstrap, Hosts: max(c.Hosts, p.Hosts),
				Several: c.Several || p.Several}
		}
	}
	if !pending {
		return nil
	}
	if len(hosts) >= c.Hosts {
		// The primary waits for c.Hosts hosts to join before it chooses a database's initial file. They have
		// all joined, so clear the count. Otherwise, removing a host later would restart the wait.
		c.Hosts = 0
	}
	return &c
}

// err returns an error that explains why the primary cannot yet decide which host's file to use for a new
// database. The status shows this error. The result is nil if nothing blocks the decision.
func (o outcome) err() error {
	if o.Wait == "" {
		return nil
	}
	return &dbfile.Undecided{Reason: o.Wait, Conflict: o.Conflict, Blocking: o.Blocking}
}
