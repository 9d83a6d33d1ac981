// Package testcluster runs real lsnode processes together with real applications and injects faults: it kills
// and suspends processes, partitions the network, fills disks and cuts power. Like a user, it controls lsnode
// through the command line and signals, and observes it through the HTTP status and the files that it writes.
//
//	Cluster ── Start, Kill, Stop ──▶ Node: one lsnode process, its data directory, its log
//	   │                                │
//	   ├─ Network: one namespace per    ├─ Status: GET /v1/status
//	   │  node, a bridge, partitions    │
//	   ├─ Service: external servers     ▼
//	   └─ Compare, Verify ◀── databases ◀── app: writers, readers, probers (processes)
//	                               ▲
//	                            oracle: an external record of the commits
//
// The checks do not trust what lsnode reports about itself. A separate process reads the raw pages and the rows
// of every replica. The rows are checked against the record of every commit that an application saw succeed.
// Passing integrity_check is not enough, and every commit lost in a failover must be found in quarantine.
//
// Archives are stored on a real S3 server (package s3server) or in a directory. A restored database is compared
// with the record and the replicas in the same way.
//
// Package chaos injects these faults at random and records the run. Package chaos/life runs a cluster through
// scenarios of operator actions.
//
// Package testcluster does not depend on package testing, because the demo, the benchmark and the chaos runs
// use it too. The nodes and services that it starts die with the calling process. Every polling loop has a
// timeout or a context. [Cluster.Close] removes the networks and mounts that the cluster created.
//
// By default only the common scenarios run. LSNODE_CI=1 adds the others, and LSNODE_LONG=1 more rounds. Set
// LSNODE_BIN to test an existing binary instead of one built from this tree.
//
// To test slow links, and full or slow disks, use [Network.Throttle], [Traffic], [SmallDisk] and [SlowDisk].
package testcluster
