package archiver

import "time"

// Uploads and reports wait for fsyncs. On a slow disk, many concurrent fsyncs cost little more than a few, because they
// share the file system's journal commits. An upload that waits for long therefore lends its place in the lane to the next
// job. A report always does.
const (
	lendAfter = 20 * time.Millisecond
	maxLent   = 60
)

// hasRoomLocked reports whether another job may start in a lane.
func (a *Archiver) hasRoomLocked(l lane) bool {
	limit := laneConcurrency[l]
	if l == laneUpload {
		limit += min(a.lent, maxLent)
	}
	return a.running[l] < limit
}

// lendIfSlow lends the calling job's place in the upload lane after lendAfter, until the job calls reclaim.
func (a *Archiver) lendIfSlow() (reclaim func()) {
	slow := time.AfterFunc(lendAfter, func() { a.lend(1) })
	return func() {
		if !slow.Stop() {
			a.lend(-1)
		}
	}
}

func (a *Archiver) lend(places int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lent += places
	a.wakeUp()
}
