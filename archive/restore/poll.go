package restore

import (
	"context"
	"path"
	"time"

	"github.com/lsnode/lsnode/archive/internal/probe"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// A poll can find the next segment without listing a directory, by trying one file name for each plausible
// segment length. These constants set how many lengths it tries. It takes the longest of the last
// recentSegments segments, counted in transactions, doubles that length, and adds spareGuesses.
const (
	recentSegments = 16
	spareGuesses   = 32
)

// Poll returns the archive's newest state, like [Trail.Head], but is cheaper for a busy archive on an SFTP
// server. There it may guess the names of new segments instead of listing the directory, so it can miss a
// recent segment.
//
// Poll also returns a time: the result includes everything that was archived before it. Normally this is the
// start of the call. If Poll had to rely on guesses, it is an earlier time. Poll stops guessing once the
// archive has been idle for ten seconds.
func (t *Trail) Poll(ctx context.Context) (head Head, complete time.Time, err error) {
	began, before := time.Now(), t.tip
	var last walstream.TXID
	if before != nil {
		last = before.last.Max
	}
	if head, err = t.head(ctx, true); err != nil {
		t.probe = probe.Tail{}
		return Head{}, time.Time{}, err
	}
	return head, t.probe.Finish(began, t.tip.last.Max != last, t.tip != before), nil
}

// probeRequest builds the hints that a store needs to find new segments without listing their directory. The
// hints are candidate file names, derived from the most recent segments. The caller must ensure that t knows of
// at least one uncompacted segment.
func (t *tip) probeRequest() probe.Request {
	folder, known := t.folder.Folder, t.folder.Objects
	var longest walstream.TXID
	for _, o := range known[max(0, len(known)-recentSegments):] {
		longest = max(longest, o.Max-o.Min+1)
	}
	// One file name is tried for each possible length of the next segment. Cap the length so that the number of
	// names cannot overflow an int.
	guesses := 2*min(longest, 1<<24) + spareGuesses
	return probe.Request{
		Prefix: folder.Level(layout.LevelRaw), Last: folder.Key(known[len(known)-1].Segment), Guesses: int(guesses),
		Next: func(key string) (keys []string) {
			s, err := layout.ParseName(layout.LevelRaw, path.Base(key))
			if err != nil {
				return nil
			}
			for n := range guesses {
				keys = append(keys, folder.Key(layout.Segment{Level: layout.LevelRaw, Min: s.Max + 1, Max: s.Max + 1 + n}))
			}
			return keys
		},
	}
}
