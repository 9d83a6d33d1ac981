package chaos

import (
	"slices"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

// workload describes the applications that run on every node. Local writes succeed only on the primary.
type workload struct {
	name        string
	description string // human-readable description
	databases   []string
	writers     []writer // started for each database
	// unrecorded lists further applications that are started for each database. Unlike writers, they do not log
	// their commits for the checks at the end of the run.
	unrecorded []writer
	// proxied adds a web application with one database per tenant behind each host's proxy, and its [visitors].
	proxied bool
	// startServer, if set, starts a host's web application. Faults kill, suspend and restart it with the writers.
	startServer func(*scenario, *testcluster.Node) (*app.Child, error)
	// probeRate is how often per second each host tests whether it accepts writes; default 120.
	probeRate int
	// faults selects the faults that apply to this workload, like topology.faults. Empty means all.
	faults string
}

// writer configures one writing application.
type writer struct {
	app      string
	rate     int // operations per second
	args     []string
	sync     bool // after every commit, wait until a quorum has it on disk
	sendsSQL bool // sends SQL to the cluster, so it can write from any node
}

func (w workload) label() string { return w.name }

// sendsSQL reports whether any of the workload's writers sends SQL to the cluster.
func (w workload) sendsSQL() bool {
	return slices.ContainsFunc(w.writers, func(w writer) bool { return w.sendsSQL })
}

// workloads lists all workloads.
var workloads = []workload{
	{
		name: "bank", description: "transfers between accounts, whose sum stays the same",
		databases: []string{"app"},
		writers:   []writer{{app: "bank", rate: 300}},
	},
	{
		name: "register", description: "rows are appended, some of them large",
		databases: []string{"app"},
		// At 11 kB per row, a higher rate outruns an archiver that shares two cores with all hosts and readers.
		writers: []writer{{app: "register", rate: 60}},
	},
	{
		name: "sync", description: "a sync after every commit",
		databases: []string{"app"},
		writers: []writer{
			{app: "bank", rate: 200, sync: true},
			{app: "bank", rate: 200, sync: true},
		},
	},
	{
		name: "databases", description: "three databases at once",
		databases: []string{"app", "second", "third"},
		writers:   []writer{{app: "bank", rate: 100}},
	},
	{
		name: "checkpoints", description: "transfers, and the application's own checkpoints of every kind",
		databases:  []string{"app"},
		writers:    []writer{{app: "bank", rate: 300, args: []string{"--sync", "full"}}},
		unrecorded: []writer{{app: "checkpoint", rate: 10}},
	},
	{
		name: "rows", description: "REPLACE, cascades, triggers, new keys and schema changes, with checksums for readers of changed rows",
		databases: []string{"app"},
		writers:   []writer{{app: "proof", rate: 60}},
	},
	{
		name:        "sql",
		description: "writes on any node: rows by lsnode_exec(), and transfers of which each statement is sent to another node",
		databases:   []string{"app"},
		writers:     []writer{{app: "bank", rate: 100}, {app: "exec", rate: 50, sendsSQL: true}, {app: "bank", rate: 10, sendsSQL: true}},
	},
	{
		name:        "tenants",
		description: "signups, imports, failed signups, streamed responses and GETs that write, through the proxy with --proxy-sync",
		databases:   []string{"app"},
		writers:     []writer{{app: "bank", rate: 20}},
		proxied:     true,
		startServer: (*scenario).startTenantsApp,
		// The other faults act on the files or flags of the listed databases only.
		faults: "crashes,stalls,network,several,vote,emptied,replaced," + s3Down,
	},
}
