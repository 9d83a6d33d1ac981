package chaos

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// rigFaults selects the faults that a rig offers. The others tamper with files or with the hosts' identities, and
// rely on this package's workloads and checks.
const rigFaults = "crashes,stalls,network,several,vote,emptied,replaced,full-primary,full-follower," + s3Down

// rigTopologies leaves out the topology with read replicas, because its rollbacks remove confirmed commits.
const rigTopologies = threeHosts + "," + votingArchive + "," + withWitness

// faultsPerRig limits the lifetime of one cluster, and so the size of its logs.
const faultsPerRig = 8

// RigPlan specifies one [Rig] and the faults to inject into it.
type RigPlan struct {
	Seed     uint64
	Topology string
	Faults   []string // only the first may need a special cluster
}

// String returns "FAULTS/TOPOLOGY", as accepted by [RigPlans].
func (p RigPlan) String() string { return strings.Join(p.Faults, ",") + "/" + p.Topology }

// NeedsS3 reports whether the plan needs an S3 server.
func (p RigPlan) NeedsS3() bool {
	return p.Topology == votingArchive || slices.Contains(p.Faults, s3Down)
}

// RigPlans returns plans that together have each selected fault once on each selected topology that it applies to, in
// random order. The selection has the form "FAULT/TOPOLOGY", with parts as in [Plans].
func RigPlans(seed uint64, only string) (plans []RigPlan, err error) {
	wantFaults, wantTopologies, _ := strings.Cut(only, "/")
	rng := rand.New(rand.NewPCG(seed, 1))
	for _, t := range topologies {
		var shared []string
		for _, f := range offeredFaults(t) {
			switch {
			case !wanted(wantTopologies, t.name) || !f.in(wantFaults):
			case f.prepare != nil:
				plans = append(plans, RigPlan{rng.Uint64(), t.name, []string{f.name}})
			default:
				shared = append(shared, f.name)
			}
		}
		rng.Shuffle(len(shared), func(i, j int) { shared[i], shared[j] = shared[j], shared[i] })
		for chunk := range slices.Chunk(shared, faultsPerRig) {
			plans = append(plans, RigPlan{rng.Uint64(), t.name, chunk})
		}
	}
	if len(plans) == 0 {
		return nil, fmt.Errorf("plan %q: there is no such combination; faults and groups are %s,%s,%s; topologies are %s",
			only, rigFaults, failoverGroup, lagGroup, rigTopologies)
	}
	rng.Shuffle(len(plans), func(i, j int) { plans[i], plans[j] = plans[j], plans[i] })
	return plans, nil
}

// offeredFaults returns the faults that a rig of the topology can inject.
func offeredFaults(t topology) (offered []fault) {
	for _, f := range faults {
		if wanted(rigTopologies, t.name) && f.in(t.faults) && f.in(rigFaults) {
			offered = append(offered, f)
		}
	}
	if t.name == threeHosts {
		offered = append(offered, failovers...)
	}
	return append(offered, lags[t.name]...)
}

// Rig is a cluster with this package's faults, for a suite that has its own clients and checks. Its own load is only
// what the faults need to observe a failover: a slow writer and a prober on each host. It records the faults' times
// in its history file. It is not safe for concurrent use, but other goroutines may use its nodes.
type Rig struct {
	*testcluster.Cluster // its Nodes are the topology's hosts
	scenario             *scenario
	rng                  *rand.Rand
}

// NewRig creates a cluster in o.Dir. The caller may add tables and flags before it calls [Rig.Start]. The function
// startServer starts a host's web application, which the faults then kill, suspend and restart with its host.
func NewRig(o Options, p RigPlan, startServer func(*testcluster.Node) (*app.Child, error)) (_ *Rig, err error) {
	var first fault
	if len(p.Faults) > 0 {
		if first, err = find(slices.Concat(faults, failovers, lags[p.Topology]), p.Faults[0]); err != nil {
			return nil, err
		}
	}
	work := workload{
		databases: []string{testcluster.DatabaseName}, probeRate: 5,
		writers:     []writer{{app: "bank", rate: 5, args: []string{"--supervised", "--retry", "200ms"}}},
		startServer: func(_ *scenario, n *testcluster.Node) (*app.Child, error) { return startServer(n) },
	}
	s, err := newScenario(o, Plan{Seed: p.Seed, Fault: strings.Join(p.Faults, ","), Topology: p.Topology}, o.Dir, work, first)
	if err != nil {
		return nil, err
	}
	return &Rig{Cluster: s.Cluster, scenario: s, rng: rand.New(rand.NewPCG(p.Seed, 2))}, nil
}

// Start starts the cluster and its applications, and waits for a commit.
func (r *Rig) Start(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	s := r.scenario
	if err := s.startCluster(ctx); err != nil {
		return err
	}
	s.hosts = map[*testcluster.Node]*host{}
	for _, n := range s.Nodes {
		s.hosts[n] = &host{probers: map[string]*app.Child{}, readers: map[string]*app.Child{}}
		if err := errors.Join(s.startWriters(n), s.startProbers(n)); err != nil {
			return err
		}
	}
	return s.awaitWrites(ctx)
}

// Inject injects one of the plan's faults, and waits until the cluster has recovered.
func (r *Rig) Inject(ctx context.Context, name string) error {
	f, err := find(offeredFaults(r.scenario.topology), name)
	if err != nil {
		return err
	}
	return r.scenario.injectOnce(ctx, f, r.rng)
}

// HostNumber returns the number of a node's host in the network.
func (r *Rig) HostNumber(n *testcluster.Node) int { return r.scenario.hostNumber(n) }

// Converge kills the applications, and waits until the hosts' databases are intact and identical.
func (r *Rig) Converge(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, convergeTimeout)
	defer cancel()
	for _, h := range r.scenario.hosts {
		for _, c := range slices.Concat(h.writers, h.unrecorded) {
			c.Kill()
		}
	}
	if err := r.scenario.settle(ctx); err != nil {
		return err
	}
	_, err := r.Compare(ctx)
	return err
}

// Close kills all processes and removes the network. It leaves the files in place.
func (r *Rig) Close() error { return errors.Join(r.scenario.close(), r.scenario.file.Close()) }
