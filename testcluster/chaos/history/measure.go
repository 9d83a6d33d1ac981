package history

import (
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster/oracle"
)

// Figures holds the statistics of a run.
type Figures struct {
	Faults     int `json:"faults"`
	Promotions int `json:"promotions"`
	Commits    int `json:"commits"`  // commits that applications saw succeed
	Synced     int `json:"synced"`   // commits with an acknowledged sync, and requests that the proxy confirmed
	Doubtful   int `json:"doubtful"` // commits whose outcome the application never learned
	// Lost counts the commits that succeeded but are missing from the database at the end of the run, for
	// example because of a failover.
	Lost int `json:"lost"`
	// The Excepted field counts the lost commits that an injected fault explains. Some faults can leave a node
	// writable although it is not primary. A commit counts if that node made it during such a period, which an
	// [Exception] records.
	Excepted int `json:"excepted"`
	// lsnode preserves lost commits by quarantining or renaming a database file. For some of those files, it
	// reports no exact number of lost commits, only a lower bound at best. The AtLeast field counts these
	// files.
	AtLeast  int `json:"at_least"`
	Restarts int `json:"restarts"` // restarts of nodes that exited unexpectedly
	// Failovers holds one duration for each injected fault that required a failover. It is the time from the
	// fault to the first local commit on a node other than the old primary.
	Failovers []time.Duration `json:"failovers"`
	Unwritten time.Duration   `json:"unwritten"` // longest time between two consecutive commits
	// Reads is the number of reads of replicas. Reads of the baseline database, which runs without lsnode, do
	// not count.
	Reads int `json:"reads"`
	// LongestRead is the longest time between two consecutive reads by one reader of a replica. It ignores
	// periods in which an injected fault excuses a stall (see [Exception]).
	LongestRead time.Duration `json:"longest_gap"`
	// LongestBare is the longest time between two consecutive reads by one reader of a plain SQLite database,
	// without lsnode. It is the baseline for LongestRead.
	LongestBare time.Duration `json:"bare_gap"`
	Healed      time.Duration `json:"healed"` // longest time from the end of a fault to recovery
}

// Measure computes a run's figures.
func Measure(h *History) Figures {
	f := Figures{Faults: len(h.Faults), Promotions: len(h.Promotions), Restarts: len(h.Restarts)}
	f.countCommits(h)
	for _, r := range h.Requests {
		if r.Confirmed() {
			f.Synced++
		}
	}
	f.Unwritten = h.longestWriteGap()
	for _, x := range h.Faults {
		if took, ok := h.failover(x); ok {
			f.Failovers = append(f.Failovers, took)
		}
	}
	for _, r := range h.Reads {
		if r.Node == "" {
			f.LongestBare = max(f.LongestBare, h.longestGap(r))
			continue
		}
		f.LongestRead = max(f.LongestRead, h.longestGap(r))
		f.Reads += len(r.Looks)
	}
	for _, x := range h.Healed {
		f.Healed = max(f.Healed, x.Took)
	}
	return f
}

// countCommits counts the commits by outcome.
func (f *Figures) countCommits(h *History) {
	held := map[string]map[oracle.Key]bool{}
	for _, c := range h.Copies {
		if c.Entry != "" && !c.Exact {
			f.AtLeast++
		}
		if c.Entry == "" && held[c.Database] == nil {
			held[c.Database] = c.keys()
		}
	}
	for _, c := range h.Commits {
		if c.Note.Synced != 0 {
			f.Synced++
		}
		switch {
		case c.Note.Aborted:
		case !c.Note.Committed:
			f.Doubtful++
		case held[c.Database][c.Note.Key], h.rolledBack(c):
			f.Commits++
		default:
			f.Commits++
			f.Lost++
			f.Excepted += h.excepted(c)
		}
	}
}

// longestWriteGap returns the longest time between two consecutive commits, across all writers.
func (h *History) longestWriteGap() (longest time.Duration) {
	var done []int64
	for _, c := range h.Commits {
		if c.Note.Committed {
			done = append(done, c.Note.Done)
		}
	}
	slices.Sort(done)
	for i := 1; i < len(done); i++ {
		longest = max(longest, time.Duration(done[i]-done[i-1]))
	}
	return longest
}

// longestGap returns the longest time between two consecutive reads in r. It ignores gaps that an injected
// fault excuses (see [Exception]).
func (h *History) longestGap(r Reads) (longest time.Duration) {
	for i := 1; i < len(r.Looks); i++ {
		if from, until := r.Looks[i-1][0], r.Looks[i][0]; !h.readsExcepted(r, from, until) {
			longest = max(longest, time.Duration(until-from))
		}
	}
	return longest
}

// readsExcepted reports whether the read checks were suspended for the reader's node at any time in the given
// period. An [Exception] suspends them during a fault that can make a replica disappear, stall or go back to
// older data.
func (h *History) readsExcepted(r Reads, from, until int64) bool {
	return slices.ContainsFunc(h.Exceptions, func(x Exception) bool {
		return x.Node == r.Node && x.Reads && x.From <= until && from <= x.Until
	})
}

// Some faults leave a node writable although it is not primary. excepted returns 1 if the commit was made on
// such a node during the fault. Otherwise it returns 0, so that callers can add up the results.
func (h *History) excepted(c Commit) int {
	for _, x := range h.Exceptions {
		if x.Writes && x.Node == c.Node && x.From <= c.Note.Done && c.Note.Done <= x.Until {
			return 1
		}
	}
	return 0
}

// failover returns the time from a fault to the first local commit on a node other than the old primary. It
// returns false if the fault required no failover or there was no such commit.
func (h *History) failover(x Fault) (time.Duration, bool) {
	if x.Primary == "" {
		return 0, false
	}
	first := int64(0)
	for _, c := range h.Commits {
		if at := c.Note.Done; c.Note.Committed && !c.Sent && c.Node != x.Primary && at > x.At && (first == 0 || at < first) {
			first = at
		}
	}
	return time.Duration(first - x.At), first != 0
}
