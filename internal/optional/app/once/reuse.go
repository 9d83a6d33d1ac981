package once

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// scratchDirs are the names of the directories that a running application writes to. They hold no migrations.
var scratchDirs = []string{"log", "tmp", "__pycache__"}

// checkReuse reports whether the directory of a request with --every-deploy may hold other code than when the task
// was last done there, as it does when deploys alternate between two directories. It also records the request in
// [Local], so call it once per request.
func checkReuse(h Host, v view) (reused bool) {
	t, _ := v.state.Task(v.req.ID)
	// An older version records neither field. The application is then assumed to restart where it ran.
	stayed := v.use.Live == v.req.Dir || len(v.use.Intact) == 0
	// A deploy may follow an update in place, unless it restarts a release whose command is known to fail here.
	intact := stayed && (!v.isDeploy(t) || t.Dir == v.req.Dir && t.SupersededBy != "")
	since, known := v.use.Intact[v.req.Dir]
	// A standby may never have left the directory, because it has not started the later release. Files that have arrived
	// since that release ran then belong to the standby's own deploy.
	if hasLeft := known && v.use.Live != v.req.Dir; !hasLeft && v.deployedAhead(t) && needsIntactDir(v, t) {
		since, known, intact = t.Began, true, false
	}
	if known && !intact && needsIntactDir(v, t) {
		intact = !h.ModifiedSince(v.req.Dir, since)
	}
	h.Local().enter(v.req.ID, v.req.Dir, intact)
	return !intact
}

// ModifiedSince reports whether anything under dir, except in scratchDirs, has changed after the given time, or cannot
// be examined. It uses the inode's change time, because tools like rsync and tar preserve the modification time.
func ModifiedSince(dir string, since time.Time) bool {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if path != dir && d.IsDir() && slices.Contains(scratchDirs, d.Name()) {
			return fs.SkipDir
		}
		info, err := d.Info()
		if err == nil && time.Unix(info.Sys().(*syscall.Stat_t).Ctim.Unix()).After(since) {
			return fmt.Errorf("%s has changed", path)
		}
		return err
	}) != nil
}
