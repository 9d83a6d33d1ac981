// Package chaos runs lsnode under load, injects faults, records the run in a history file, and checks that file
// afterwards.
//
//	Plans ─▶ Run: cluster in namespaces ─┬─ writers on every node ───────────┐
//	(seed)                               ├─ probers: which node is writable  │
//	                                     ├─ readers on every node            ├─▶ history ─▶ Check ─▶ Summary
//	                                     ├─ one fault, injected repeatedly ──┤
//	                                     └─ status of every node: epochs     │
//	                                        recover, stop, compare replicas ─┘
//
// If the cluster archives to an S3 server in its virtual network, an extra replica follows that archive. The
// replica must never revert to an older state, and it must have all of the cluster's commits at the end.
//
// A run combines one workload, one fault and one topology: three hosts, two hosts with a voting archive or a
// witness, or three hosts with read replicas. The printed seed determines when a fault strikes and which nodes
// it affects. It does not control process scheduling, so a seed reproduces the plan but not the exact run. A
// saved history can be checked again.
//
// The checks require that:
//   - every synced commit is in every replica;
//   - every other commit is in every replica or is counted in quarantine, unless the fault replaced the file or
//     killed lsnode together with its guard;
//   - no replica contains uncommitted data, and no two nodes accepted writes at the same time;
//   - all replicas, and a restore from the archive, are identical;
//   - readers never failed or stalled, and saw data go back only at a failover;
//   - consumers of row changes on different nodes received the same events;
//   - every request that the proxy confirmed is in every replica and was visible to the client's next read;
//   - no request ran twice, and none failed before or after the faults, although a corrupt tenant is present.
//
// The faults, workloads and topologies are listed in faults.go, workload.go and topology.go.
//
// By default this command runs every combination once:
//
//	go run ./testcluster/chaos/run [-seed N] [-runs N] [-only WORKLOAD/FAULT/TOPOLOGY] [-seconds N] [-dir DIR] [-check DIR]
//
// A run needs no operator. Nodes that exit are restarted, as a supervisor would do, and everything else must
// recover automatically.
//
// A [Rig] offers the same clusters and faults to a suite that has its own clients and checks.
//
// To add a fault, write a function and add an entry to the faults table. Each topology lists the faults, or groups
// of faults, that apply to it. The entry may request a special
// cluster, for example with small disks, extra flags, or an external service that can be killed.
package chaos
