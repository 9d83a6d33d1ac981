package health

import "time"

const (
	// BehindAfter is how long a replica may go without proof that it is current before it has to show progress.
	BehindAfter = 5 * time.Second
	// stallAfter is how long replicas that lack commits may go without progress.
	stallAfter = 15 * time.Second
	// unconfirmedAfter replaces stallAfter if no commit is known to be missing. A busy disk on either host delays the
	// heartbeats that prove a replica current.
	unconfirmedAfter = time.Minute
	// queuedFor is how much longer a database may go without progress while others progress.
	queuedFor = 5 * time.Minute
	// diskRate is the throughput, in bytes per second, that work on a local file is expected to reach.
	diskRate = 5e6
)

// Backlog describes a replica that is not proven to hold what the primary committed [BehindAfter] ago. On the primary,
// it describes a database with commits that are not captured.
type Backlog struct {
	Name  string
	Steps uint64 // changes whenever the replica, or a transfer to it, gets further than before
	// Unconfirmed means that the replica is served and lacks no commit that the primary has announced.
	Unconfirmed bool
	// Preparing means that the replica is being opened, copied or caught up. Such replicas take turns, however long.
	Preparing bool
	// DiskWork is the database's size if the node may be scanning or rewriting the file, which shows no progress.
	DiskWork int64
}

// WorkTime returns how long the node may need for [Backlog.DiskWork].
func (b Backlog) WorkTime() time.Duration { return time.Duration(b.DiskWork/diskRate) * time.Second }

// patience returns how long the replica may go without progress.
func (b Backlog) patience() time.Duration {
	work := b.WorkTime()
	if b.Unconfirmed {
		return unconfirmedAfter + work
	}
	return stallAfter + work
}

// StallDetector decides by the outcome, whatever the cause, whether a node's replication has stopped: some databases
// are behind, and none of them makes progress. It judges them together, because they queue for one link and one disk.
// The progress of others excuses a database only for queuedFor, unless both are being prepared.
// The zero value is ready to use.
type StallDetector struct {
	last map[string]sample // the databases that were behind in the last sample
	idle time.Duration     // time without progress of any database
}

// sample is a database's last backlog, and its time without progress.
type sample struct {
	Backlog
	idle time.Duration
}

// Observe records the databases that are behind, the given time after the last sample, and returns those that have stalled.
func (d *StallDetector) Observe(behind []Backlog, elapsed time.Duration) (stalled []string) {
	next, patience := make(map[string]sample, len(behind)), time.Duration(0)
	for _, b := range behind {
		next[b.Name], patience = sample{Backlog: b}, max(patience, b.patience())
	}
	progress, queueMoved := len(d.last) == 0, false
	for name, before := range d.last {
		if now, stillBehind := next[name]; !stillBehind || now.Steps != before.Steps {
			progress, queueMoved = true, queueMoved || before.Preparing
		}
	}
	d.idle += elapsed
	if progress {
		d.idle = 0
	}
	for _, b := range behind {
		before, known := d.last[b.Name]
		excused := b.Preparing && queueMoved
		if known && b.Steps == before.Steps && !excused {
			next[b.Name] = sample{b, before.idle + elapsed}
		}
		if d.idle > patience || next[b.Name].idle > patience+queuedFor {
			stalled = append(stalled, b.Name)
		}
	}
	d.last = next
	return stalled
}
