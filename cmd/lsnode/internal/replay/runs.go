package replay

import (
	"cmp"
	"slices"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// maxRunPause is the longest time between two restore points of a run that are not adjacent.
const maxRunPause = 5 * time.Second

// Run is one table's deletions, or one column's updates, in several restore points that are adjacent or at most
// maxRunPause apart. A script's loop forms a run, and so does steady traffic.
type Run struct {
	First     walstream.TXID `json:"first_txid"`
	TXID      walstream.TXID `json:"txid"`
	FirstTime time.Time      `json:"first_time"` // of the first restore point
	Time      time.Time      `json:"time"`       // of the last
	Points    int            `json:"restore_points"`
	Rows      int64          `json:"rows"`              // a row counts once for each restore point that changed it
	Columns   []string       `json:"columns,omitempty"` // the updated columns whose runs have this range and size; sorted
	Undo      string         `json:"undo"`              // as in Peak
}

// runTracker follows the newest run of one table's deletions, or of one column's updates.
type runTracker struct {
	ranking   *Ranking
	columns   []string // the column, or nil for deletions
	run       Run
	lastPoint int   // position of the run's last restore point in the replay
	pending   int64 // rows in the current restore point
}

func (r *Ranking) deletionTracker() *runTracker {
	if r.trackers == nil {
		r.trackers = []*runTracker{{ranking: r}}
	}
	return r.trackers[0]
}

func (r *Ranking) columnTracker(name string) *runTracker {
	i, found := slices.BinarySearchFunc(r.trackers, name, func(t *runTracker, name string) int { return cmp.Compare(t.columns[0], name) })
	if !found {
		r.trackers = slices.Insert(r.trackers, i, &runTracker{ranking: r, columns: []string{name}})
	}
	return r.trackers[i]
}

func (s *Summary) countInRun(t *runTracker) {
	if t.pending++; t.pending == 1 {
		s.changed = append(s.changed, t)
	}
}

// extend adds the pending rows to the run, or starts a new run after a pause. position counts the restore points.
func (t *runTracker) extend(p Point, position int) {
	continues := position == t.lastPoint+1 || p.Time.Sub(t.run.Time).Abs() <= maxRunPause
	if t.run.Points == 0 || !continues {
		t.close()
		t.run = Run{First: p.First, FirstTime: p.Time, Columns: t.columns}
	}
	t.run.TXID, t.run.Time = p.TXID, p.Time
	t.run.Points++
	t.run.Rows += t.pending
	t.lastPoint, t.pending = position, 0
}

// close ranks the run, unless it has only one restore point.
func (t *runTracker) close() {
	if t.run.Points > 1 {
		t.ranking.rankRun(t.run)
	}
	t.run = Run{}
}

func (r *Ranking) rankRun(run Run) {
	i, found := slices.BinarySearchFunc(r.Runs, run, func(a, b Run) int {
		return cmp.Or(cmp.Compare(b.Rows, a.Rows), cmp.Compare(b.TXID, a.TXID), cmp.Compare(b.First, a.First))
	})
	if found {
		r.Runs[i].Columns = slices.Concat(r.Runs[i].Columns, run.Columns)
		slices.Sort(r.Runs[i].Columns)
		return
	}
	r.Runs = slices.Insert(r.Runs, i, run)
	r.Runs = r.Runs[:min(len(r.Runs), maxPeaks)]
}

// Finish ranks the runs that are still open after the last restore point.
func (s *Summary) Finish() {
	for _, t := range s.Tables {
		for _, tracker := range slices.Concat(t.Deleted.trackers, t.Updated.trackers) {
			tracker.close()
		}
	}
}
