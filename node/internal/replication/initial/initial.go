// Package initial decides which host's file becomes a new database. Before the primary adopts a file, it asks every
// host whether it has a file with rows:
//
//	no host, or one       that host's file is adopted, and that host becomes primary if necessary
//	several, all equal    one is adopted, and the others become replicas without a transfer
//	several, different    none is adopted until the operator chooses with "lsnode switchover --to NODE"
//
// Invariants:
//   - A file that is compared is write-locked and unchanged until the decision. The lock ends with the process;
//     the file is read again after a restart.
//   - During bootstrap, and once several files were seen, every host must respond. The hosts record that durably, so a
//     restart or failover does not let the remaining files win. Otherwise a host that is down does not delay a new
//     database.
//   - Only an explicit switchover is a choice. A failover or a handover at shutdown is not.
//   - A file that was not chosen is renamed, never deleted.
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
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/replication/quorum"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

const (
	callTimeout = 5 * time.Second // Timeout of a request that reads no more than a file's schema.
	// Timeout of a request that reads the whole file. The host keeps reading after the timeout.
	readTimeout = time.Minute
)

// Files compares the hosts' existing files of a new database while this node is primary. On other nodes it
// responds to the primary's requests. It is safe for concurrent use.
type Files struct {
	*role.Roles
	ctx     context.Context // canceled by Close
	cancel  context.CancelFunc
	reading sync.Map // names of the databases whose file is being read for a request

	mu     sync.Mutex
	chosen map[string]int // Number of running operator commands that choose this host's file, by database. Guarded by mu.
}

// New returns a Files for this node.
func New(r *role.Roles) *Files {
	life, cancel := context.WithCancel(context.Background())
	return &Files{Roles: r, ctx: life, cancel: cancel, chosen: map[string]int{}}
}

// Close stops reading files. f may be nil.
func (f *Files) Close() {
	if f != nil {
		f.cancel()
	}
}

// Expect records that each locally configured database must wait for the files of the given number of
// hosts, if that is more than one. A node calls it just before it bootstraps a cluster.
func (f *Files) Expect(hosts int) error {
	for name := range f.Databases.Registry.Local() {
		if d := f.Databases.Peek(name); d != nil && hosts > 1 {
			if err := d.RecordComparison(dbfile.Comparison{Bootstrap: true, Hosts: hosts}); err != nil {
				return fmt.Errorf("bootstrap database %s: %w", name, err)
			}
		}
	}
	return nil
}

// Compare runs one round of the file comparison for a database of which this primary has no log. It returns
// an error while no file may be adopted. If it returns a non-zero Holder, that host must become primary.
// Otherwise this node may proceed.
func (f *Files) Compare(ctx context.Context, d *database.Database) (source Holder, err error) {
	own, err := d.Comparison()
	if err != nil {
		return Holder{}, err
	}
	registered := slices.Contains(f.Cluster.State().Databases, d.Name)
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
	// Blocking keeps the primary from reporting itself as writable. Set it only for a cluster's first
	// databases, because a database that is added later must not take the others out of service.
	o := outcome{Database: d.Name, Pending: pending, Wait: v.wait, Conflict: v.conflict,
		Blocking: pending.Bootstrap || len(f.Cluster.State().Databases) == 0}
	if v.source.ID != "" {
		// Another host must become primary and will repeat the comparison then. Send nothing to the other hosts, so
		// that their status keeps showing why they wait.
		return v.source, record(d, o)
	}
	if v.wait == "" && len(withRows(hosts)) < 2 {
		o.Pending = nil
	}
	f.announce(ctx, hosts, o)
	return Holder{}, errors.Join(o.err(), record(d, o))
}

// adoptedElsewhere handles a database that an earlier primary started replicating and that this node has not
// received. If the hosts were comparing their files, the earlier primary's file counts as the chosen one.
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
	// Pass a lookup that never matches, so that this node's own file is renamed instead of reused. The
	// database is then fetched from the host that has its log.
	return Holder{}, d.ResolveComparison(ctx, never)
}

// hosts returns the members that store databases.
func (f *Files) hosts() (all []host) {
	for _, m := range f.Cluster.State().Members() {
		if self := m.ID == f.Cluster.Self(); !m.Witness {
			all = append(all, host{id: m.ID, name: m.Name, self: self,
				eligible: self || eligible(m)})
		}
	}
	return all
}

// eligible reports whether a member can become primary.
func eligible(m state.Node) bool { return !m.Witness && !m.Nonvoter && !m.NoPromote }

// requestReports sends a request to the selected hosts concurrently, and stores each response or error in
// hosts.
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

// announce sends the outcome of a comparison to the other hosts. The next call of Compare sends it again,
// so failures are only logged.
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

// call sends an RPC to a member, and fails if the member is not alive. If the member runs an earlier
// version without that method, call returns nil and does not fill in the response, so the member counts as
// having no file.
func (f *Files) call(ctx context.Context, id, method string, in, out any) error {
	if !f.Cluster.Alive(id) {
		return errUnreachable
	}
	if err := f.Cluster.Call(ctx, id, method, in, out); rpc.Code(err) != rpc.CodeUnknownMethod {
		return err
	}
	// Both an earlier version and a node that is still starting report an unknown method. Distinguish them with
	// a request that every version serves once it has started.
	if _, err := quorum.Query(ctx, f.Cluster, id, quorum.Request{}, nil); err != nil {
		return errUnreachable
	}
	if err := f.Cluster.Call(ctx, id, method, in, out); rpc.Code(err) != rpc.CodeUnknownMethod {
		return err
	}
	return nil
}

// merge combines the comparison state that each host has stored with the files that the hosts report now.
// It returns nil if no host has such state and at most one has a file with rows.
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
		c.Hosts = 0 // Enough hosts have joined. Clear the count, so that a host that is removed later is not waited for.
	}
	return &c
}

// err returns the error that status shows for an outcome, or nil if a file can be adopted.
func (o outcome) err() error {
	if o.Wait == "" {
		return nil
	}
	return &dbfile.Undecided{Reason: o.Wait, Conflict: o.Conflict, Blocking: o.Blocking}
}
