package chaos

import "slices"

// workload describes the applications that run on every node. Local writes succeed only on the primary.
type workload struct {
	name      string
	does      string // human-readable description
	databases []string
	writers   []writer // started for each database
	more      []writer // also started for each database, but their commits are not recorded
}

// writer configures one writing application.
type writer struct {
	app  string
	rate int // operations per second
	args []string
	sync bool // request a sync after every commit
	sent bool // sends SQL to the cluster, so it can write from any node
}

func (w workload) label() string { return w.name }

// sendsSQL reports whether any of the workload's writers sends SQL to the cluster.
func (w workload) sends() bool {
	return slices.ContainsFunc(w.writers, func(w writer) bool { return w.sent })
}

// workloads lists all workloads.
var workloads = []workload{
	{
		name: "bank", does: "transfers between accounts, whose sum stays 0",
		databases: []string{"app"},
		writers:   []writer{{app: "bank", rate: 300}},
	},
	{
		name: "register", does: "rows are appended, some of them large",
		databases: []string{"app"},
		writers:   []writer{{app: "register", rate: 150}},
	},
	{
		name: "sync", does: "a sync after every commit",
		databases: []string{"app"},
		writers: []writer{
			{app: "bank", rate: 200, sync: true},
			{app: "bank", rate: 200, sync: true},
		},
	},
	{
		name: "databases", does: "three databases at once",
		databases: []string{"app", "second", "third"},
		writers:   []writer{{app: "bank", rate: 100}},
	},
	{
		name: "checkpoints", does: "transfers, and the application's own checkpoints of every kind",
		databases: []string{"app"},
		writers:   []writer{{app: "bank", rate: 300, args: []string{"--sync", "full"}}},
		more:      []writer{{app: "checkpoint", rate: 10}},
	},
	{
		name: "rows", does: "REPLACE, cascades, triggers, new keys and schema changes, with checksums for readers of changed rows",
		databases: []string{"app"},
		writers:   []writer{{app: "proof", rate: 60}},
	},
	{
		name:      "sql",
		does:      "writes on any node: rows by lsnode_exec(), and transfers of which each statement is sent to another node",
		databases: []string{"app"},
		writers:   []writer{{app: "bank", rate: 100}, {app: "exec", rate: 50, sent: true}, {app: "bank", rate: 10, sent: true}},
	},
}
