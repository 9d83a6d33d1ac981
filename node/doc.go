// Package node embeds lsnode in a Go program, which then has a replicated SQLite database:
//
//	node.Guard() // first in main, because the node runs this binary again for its helper processes
//	running, err := node.Start(ctx, node.Config{
//		Name: "n2", DataDir: "/var/lib/notes", Peers: []string{"n1:7400"}, Token: token,
//		Databases: []node.Database{{Name: "app", Path: "/srv/notes/app.db"}},
//	})
//	defer running.Stop()
//	db, err := running.Open(ctx, "app") // a *sql.DB
//
// The pool reads on every node and writes on the primary. A commit returns once no failover can lose it. With
// [Config.Proxies], every host accepts HTTP requests, and forwards writes to the primary. The service example is a
// complete program, and [Running] states the rules for the embedding process. Package
// internal/daemon describes how a node works.
package node
