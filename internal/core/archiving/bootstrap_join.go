package archiving

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/firststart"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/node/api"
)

// ClusterAliveError reports that the cluster that owns an archive is still running, so a new cluster must
// not be bootstrapped from that archive.
type ClusterAliveError struct {
	Archive string   // URL of the archive
	Cluster string   // ID of the running cluster
	Members []string // addresses of the members that responded

	noPrimary bool // none of them is the primary
	alone     bool // the cluster has one member
	// That member responded only at its IP address, as the old container of a deploy does. Joining it would end all
	// writes when the platform stops it, so --or-join does not apply.
	soleContainer bool
}

// Error describes the problem and what to do instead.
func (e *ClusterAliveError) Error() string {
	remedy := health.JoinRemedy(e.Members, e.noPrimary)
	if e.alone && !e.noPrimary { // without a primary, the archive may not list all members, and no node can join
		remedy = fmt.Sprintf("to replace its only node, as in a deploy, stop that node before this one starts (see docs/one-container.md); "+
			"only if that node keeps running, add this one with lsnode join --peers %s and the same flags, "+
			"because writes then end whenever that node stops", e.Members[0])
	}
	return fmt.Sprintf("archive %s belongs to running cluster %s, so this node would become a second primary; %s; %s",
		e.Archive, e.Cluster, remedy, health.RehearsalAdvice)
}

// stillRunningRemedy is the advice for a recovery from an archive that still receives uploads.
const stillRunningRemedy = "to rehearse a recovery, use a copy of the archive (see docs/reference/recovery.md); " +
	"to replace that cluster, stop it first"

// memberProbeTimeout limits the check that a cluster is down before it is restored from its archive. It is how
// long the cluster's former members have to respond.
const memberProbeTimeout = 5 * time.Second

// checkClusterDown verifies that the cluster that owns an archive is not running. It returns a [*ClusterAliveError]
// if a member that the archive lists responds. A firewall may hide the members, so it also fails if uploads keep
// arriving.
func (b *Bootstrap) checkClusterDown(ctx context.Context, ownership *Ownership, token secure.Token) error {
	limit, owners := shortWatch, map[string]owner.Owner{}
	for _, p := range ownership.Owned {
		alive, hidden, err := b.archives.probeMembers(ctx, p.Owner, token, nil)
		if err != nil {
			return err
		} else if len(alive) > 0 {
			alone := len(p.Owner.Members) == 1
			return &ClusterAliveError{Archive: p.URL, Cluster: p.Owner.Cluster, Members: alive,
				noPrimary: lackPrimary(ctx, token, alive), alone: alone, soleContainer: alone && alive[0] != p.Owner.Members[0].Address}
		}
		if owners[p.URL] = p.Owner; hidden {
			limit = hiddenWatch(b.archives.Policy().Segment)
		}
	}
	if len(owners) == 0 {
		return nil
	}
	err := ownership.withResponsiveSources(ctx, func(ctx context.Context, sources []restore.Destination) error {
		for _, at := range sources {
			st, err := at.Open(ctx)
			if err == nil {
				err = checkQuiet(ctx, st, owners[at.URL], limit, b.Logger)
			}
			if errors.Is(err, errUploading) {
				return fmt.Errorf("archive %s belongs to running cluster %s: its members (%s) do not respond, but %w; "+
					stillRunningRemedy, at.URL, ownership.Cluster, owners[at.URL].MemberList(), err)
			} else if err != nil && len(sources) == 1 { // one of several destinations may be broken
				return fmt.Errorf("check archive %s for new uploads: %w", at.URL, err)
			}
		}
		return ctx.Err()
	})
	if err == nil {
		b.Logger.Warn("no member of the archive's cluster responds; bootstrapping the cluster from the archive on this node",
			"archive", ownership.URLs(), "cluster", ownership.Cluster, "members", ownership.Owned[0].Owner.MemberList())
	}
	return err
}

// lackPrimary reports whether the nodes at all the given addresses respond that they are not the primary. A follower's
// word that it has one does not count, because it keeps naming a dead primary for some seconds.
func lackPrimary(ctx context.Context, token secure.Token, addresses []string) bool {
	return !slices.ContainsFunc(addresses, func(address string) bool {
		response, err := replication.Visit(ctx, token, address)
		return err != nil || response.Role == api.RolePrimary
	})
}

// probeMembers contacts the members that an archive lists, except at the addresses to skip. It returns the addresses
// that respond as members of the archive's cluster. hidden is true if another host did not even reject the connection.
func (a *Archives) probeMembers(ctx context.Context, own owner.Owner, token secure.Token,
	skip []string) (alive []string, hidden bool, err error) {
	s, err := cluster.NewSpokesman(token, a.Cluster.Self())
	if err != nil {
		return nil, false, err
	}
	ctx, cancel := context.WithTimeout(ctx, memberProbeTimeout)
	defer cancel()
	var (
		mu     sync.Mutex
		probes sync.WaitGroup
	)
	for _, m := range own.Members {
		if slices.Contains(skip, m.Address) {
			continue
		}
		probes.Go(func() {
			if own.Term.Stopped { // a vacant IP address can take the whole timeout
				m.IP = ""
			}
			address, id, err := meet(ctx, s, m, own.Cluster)
			mu.Lock()
			defer mu.Unlock()
			if err == nil && id == own.Cluster {
				alive = append(alive, address)
				return
			}
			hidden = hidden || err != nil && !errors.Is(err, syscall.ECONNREFUSED) && m.Address != a.Cluster.Address()
			a.Logger.Info("a member of the archive's cluster does not respond", "node", m.Name, "address", m.Address,
				"cluster", id, "error", err)
		})
	}
	probes.Wait()
	slices.Sort(alive)
	return alive, hidden, s.Close()
}

// meet asks a member for its cluster's ID, concurrently at its address and at its IP address, if it has one. It returns
// the result for the address, unless only the IP address responds with the wanted ID.
func meet(ctx context.Context, s *cluster.Client, m owner.Member, wanted string) (address, id string, err error) {
	var (
		probe sync.WaitGroup
		atIP  string
	)
	if m.IP != "" {
		probe.Go(func() { atIP, _ = s.Meet(ctx, m.IP) }) // a failure leaves the ID empty
	}
	id, err = s.Meet(ctx, m.Address)
	if probe.Wait(); id != wanted && atIP == wanted {
		return m.IP, atIP, nil
	}
	return m.Address, id, err
}

// isGone reports whether the cluster that o records has evidently ceased to run. Without its token, the evidence is a
// clean stop, or that nothing listens at its members' addresses.
func (b *Bootstrap) isGone(ctx context.Context, o owner.Owner) bool {
	if o.Term.Stopped || len(o.Members) == 0 {
		return o.Term.Stopped || o.Epoch == 0 && time.Since(o.Written) > longWatch // it never had a primary
	}
	return !slices.ContainsFunc(o.Members, func(m owner.Member) bool {
		// A loopback address says nothing about another host.
		if at, err := netip.ParseAddrPort(m.Address); err == nil && at.Addr().IsLoopback() && m.Name != b.Config.Name {
			return true
		} else if m.Address == b.Cluster.Address() {
			return false
		}
		conn, err := network.From(ctx).Dial(ctx, net.Dialer{Timeout: memberProbeTimeout}, m.Address)
		if err == nil {
			conn.Close()
		}
		return !errors.Is(err, syscall.ECONNREFUSED)
	})
}

// Run bootstraps a cluster. The configured archive may turn out to belong to a cluster that is still running.
// With --or-join, Run then joins that cluster instead.
func (b *Bootstrap) Run(ctx context.Context) error {
	err := b.createCluster(ctx)
	if err != nil && b.Config.Expect > 1 {
		firststart.ReportFailure(ctx, b.Config, err)
	}
	if err == nil && firststart.TokenReused(b.Config) && b.Config.Archive == "" && b.Config.Expect == 0 {
		b.Logger.Warn("bootstrapping a new cluster with the provided token; " +
			"no peers are known, so this node cannot check whether a cluster with that token is already running; " +
			"if one is, stop this node, empty its data directory, and start it with lsnode join --peers HOST:PORT")
	}
	var alive *ClusterAliveError
	if !errors.As(err, &alive) || !b.Config.OrJoin || alive.soleContainer {
		return err
	}
	b.Logger.Info("the archive's cluster is running; joining it", "cluster", alive.Cluster,
		"peers", alive.Members)
	b.catalog.CreatePlaceholders()
	if err := replication.Join(ctx, b.Cluster, alive.Members, b.Logger); err != nil {
		b.catalog.RemovePlaceholders()
		return err
	}
	firststart.RecordOutcome(b.Config, firststart.Joined)
	return nil
}
