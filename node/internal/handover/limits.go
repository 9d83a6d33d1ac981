package handover

import "time"

// The time limits of a shutdown, counted from the signal. Each step may use the time that earlier ones have left.
//
//	until  limit                                  step
//	 5 s   maxDrainTime                           proxied write requests end, and a sole voter's SQL writes
//	15 s   the next row's, less handoverReserve   the application exits
//	20 s   shutdownBudget, less closingReserve    the last commits reach a successor, or a quorum and the archive;
//	                                              held requests and forwarded writes end
//	24 s   shutdownBudget                         the databases are closed, and the hooks run
//	30 s   KillTimeout                            the service manager kills the node
//
// A long job and a transfer that makes progress restart the count, if the service manager grants more time.
const (
	KillTimeout     = 30 * time.Second // as in the systemd, Kubernetes and Compose files in deploy/
	shutdownBudget  = 24 * time.Second
	closingReserve  = 4 * time.Second
	handoverReserve = 5 * time.Second
	maxDrainTime    = 5 * time.Second

	proxyGrace     = 3 * time.Second  // the part of maxDrainTime that a closing proxy grants to its requests
	maxExtension   = 10 * time.Minute // for a slow transfer, during which the writers are blocked
	maxJobTime     = 10 * time.Second // for the job worker and the commands, if the deadline cannot be extended
	maxHookTime    = 8 * time.Second  // for the user's hook commands
	departTimeout  = 3 * time.Second  // for an ephemeral replica to leave the cluster
	stepDownBudget = 8 * time.Second  // for finding a successor, if a quorum has all commits

	earlyUploadInterval = time.Second // between the uploads while the application or the requests end
)

// The time limits of one attempt to hand over. A shutdown repeats the attempt until its own deadline.
const (
	// handoverTimeout applies to each of four waits: for new tenants, for open transactions, for the successor to catch up,
	// and for the transfer. Only the last one blocks the writers.
	handoverTimeout = 5 * time.Second
	busyTimeout     = 300 * time.Millisecond // for which a long transaction may block the other databases
	tailTimeout     = time.Second            // for one check that the last commits have reached a quorum
	reportTime      = time.Second            // for the followers of a new primary to report that they keep up
	stayPoll        = 20 * time.Millisecond  // between the requests about a voter's exit
	failedDiskDrain = 500 * time.Millisecond // for the write locks on a failed disk; this can delay the failover
	failedDiskSend  = 2 * time.Second        // for the successor to receive that primary's commits
)
