package chaos

import (
	"context"
	"errors"
	"slices"

	"github.com/lsnode/lsnode/testcluster"
)

// topology describes the members of a cluster. Its hosts store all databases and can become primary; the faults
// aim at them. Its extras are the other members.
type topology struct {
	name        string
	description string
	hosts       int
	extras      []extra
	// faults selects the faults that apply to this topology, by name or group, separated by commas.
	faults  string
	prepare func(*setup, Options) // adjusts the cluster's setup; may be nil
	// ready, if set, blocks until the cluster can survive the next fault.
	ready func(*injector) error
	// beside, if set, runs concurrently with each fault and the recovery from it.
	beside func(*injector) error
}

func (t topology) label() string { return t.name }

// extra is a member that never becomes primary.
type extra struct {
	witness   bool  // it votes and stores nothing; otherwise it is a read replica
	ephemeral bool  // it runs with --ephemeral
	takesOne  bool  // it replicates only the first database
	bits      int64 // speed of its link in bits per second; 0 for unlimited
}

// Names of the topologies that other code refers to.
const (
	threeHosts    = "three"
	votingArchive = "archive"
	withWitness   = "witness"
)

// twoHostFaults are the faults that apply to both topologies with two hosts.
const twoHostFaults = "files,kill-primary,kill-host,kill-follower-host,stop-primary,stop-host,stop-follower,cut-primary"

// topologies lists all topologies.
var topologies = []topology{
	{
		name: threeHosts, description: "three hosts", hosts: 3,
		faults: "crashes,stalls,network,disks,files,hosts,several," + s3Down,
	},
	{
		name: votingArchive, description: "two hosts, and an archive that casts the third vote", hosts: 2,
		faults:  twoHostFaults + ",vote,kill-all,full-primary,full-follower,replaced",
		prepare: (*setup).withVotingArchive, ready: (*injector).awaitArchiveVote,
	},
	{
		name: withWitness, description: "two hosts and a witness", hosts: 2, extras: []extra{{witness: true}},
		faults: twoHostFaults, ready: (*injector).awaitThreeVoters,
	},
	{
		name: "replicas", hosts: 3,
		description: "three hosts, and a slow, an ephemeral and a --take replica, which restart during rollbacks and VACUUM",
		extras:      []extra{{bits: 8e6}, {ephemeral: true}, {takesOne: true}},
		// The file faults are left out, because they wait for a marker row that a rollback could remove.
		faults:  "crashes,stalls,network,several,emptied,replaced",
		prepare: (*setup).withReplicas, beside: (*injector).disturbReplicas,
	},
}

// awaitThreeVoters waits until both hosts and the witness vote, and the primary counts on surviving a failure.
func (a *injector) awaitThreeVoters() error {
	return a.awaitPrimaryStatus("three live voters", func(s testcluster.Status) bool {
		return s.Voters() == 3 && !slices.ContainsFunc(a.members(), func(n *testcluster.Node) bool { return !s.Peer(n.Name).Alive })
	})
}

// members returns the hosts, followed by the extras.
func (s *scenario) members() []*testcluster.Node { return slices.Concat(s.Nodes, s.extras) }

// stores reports whether a member has a replica of the database.
func (s *scenario) stores(n *testcluster.Node, database string) bool {
	i := slices.Index(s.extras, n)
	return i < 0 || !s.topology.extras[i].witness && (!s.topology.extras[i].takesOne || database == s.Databases[0])
}

// holders returns the members that have a replica of the database.
func (s *scenario) holders(database string) []*testcluster.Node {
	return slices.DeleteFunc(s.members(), func(n *testcluster.Node) bool { return !s.stores(n, database) })
}

// separateExtras moves the topology's extras out of the cluster's nodes and configures them.
func (s *scenario) separateExtras() (err error) {
	s.Nodes, s.extras = slices.Clip(s.Nodes[:s.topology.hosts]), s.Nodes[s.topology.hosts:]
	for i, n := range s.extras {
		x := s.topology.extras[i]
		switch n.Nonvoter = !x.witness; {
		case x.witness:
			n.Databases, n.Args = nil, []string{"--witness"}
		case x.ephemeral:
			n.Args = append(n.Args, "--ephemeral")
		case x.takesOne:
			n.Databases, n.Args = n.Databases[:1], append(n.Args, "--take", s.Databases[0])
		}
		if x.bits > 0 {
			err = errors.Join(err, s.Network.Throttle(s.hostNumber(n), x.bits))
		}
	}
	return err
}

// startExtra starts an extra. Unlike [testcluster.Cluster.StartNode], it also works for a witness.
func (s *scenario) startExtra(n *testcluster.Node) error {
	if len(n.Databases) == 0 {
		return n.Start()
	}
	return s.StartNode(n)
}

// startExtras starts the extras, and waits until each follows a primary and streams its databases.
func (s *scenario) startExtras(ctx context.Context) error {
	for _, n := range s.extras {
		if err := s.startExtra(n); err != nil {
			return err
		}
	}
	for _, n := range s.extras {
		_, err := n.WaitFor(ctx, "following", func(st testcluster.Status) bool {
			return st.Primary != "" && !slices.ContainsFunc(s.Databases, func(name string) bool {
				return s.stores(n, name) && st.Database(name).State != "streaming"
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}
