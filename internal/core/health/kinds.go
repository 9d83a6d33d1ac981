package health

// The kinds of problems that "lsnode health --cluster" reports. They appear in JSON and in a metric's label.
const (
	KindPrimary     = "primary"
	KindNode        = "node"
	KindNetwork     = "network"
	KindArchive     = "archive"
	KindDatabase    = "database"
	KindQuarantine  = "quarantine"
	KindDamage      = "damage"
	KindDisk        = "disk"
	KindSink        = "sink"
	KindApplication = "application"
	KindPause       = "pause"
	KindCluster     = "cluster" // as a problem, only a second cluster, because it fires the alert LsnodeTwoClusters
	KindUnknown     = "unknown"
)

// Kinds lists all kinds, in the order in which problems are reported.
var Kinds = []string{KindPrimary, KindNode, KindNetwork, KindArchive, KindDatabase, KindQuarantine, KindDamage, KindDisk,
	KindSink, KindApplication, KindPause, KindCluster, KindUnknown}

// The codes of findings that only lsnode itself acts on. Package api has the others.
const (
	CodeClockJump     = "clock-jump"     // the primary ignores a jump of its clock, and has no other clock to consult
	CodeDatabaseName  = "database-name"  // a --db flag has the wrong name; transient while that is undecided
	CodeInDataDir     = "in-data-dir"    // a database has no --db flag, so the application may not find its replica
	CodeNoRestart     = "no-restart"     // nothing restarts the application after an archive failover
	CodeRenamed       = "renamed"        // a file has a new name, and its old one is still registered
	CodeRepeatedReads = "repeated-reads" // most reads fail on this follower, and are repeated on the primary
	CodeReplaced      = "replaced"       // a disaster recovery has replaced this node's cluster
	CodeRisenErrors   = "risen-errors"   // the application's share of 5xx responses has risen since a deploy
	CodeSkipped       = "skipped"        // a database that a recovery has skipped has a file, and no backup
)
