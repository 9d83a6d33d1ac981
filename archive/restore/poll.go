package restore

import (
	"context"
	"path"
	"time"

	"github.com/lsnode/lsnode/archive/internal/probe"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// A segment's file name contains its last TXID, so finding the next segment without a listing takes one guess
// per possible length. The number of guesses is twice the longest of the last recentSegments segments, in
// transactions, plus spareGuesses.
const (
	recentSegments = 16
	spareGuesses   = 32
)

// Poll returns the archive's newest state, like [Trail.Head]. It is cheaper for a busy archive on an SFTP
// server, where it avoids directory listings, but it may then miss recent segments.
//
// The result includes everything archived before the returned time. Normally that time is the start of the
// call.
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

// probeRequest builds a request that lets a store guess the file names of new segments instead of listing their
// directory. The guesses start from the newest uncompacted segment in t, so t must have at least one.
func (t *tip) probeRequest() probe.Request {
	folder, known := t.folder.Folder, t.folder.Objects
	var longest walstream.TXID
	for _, o := range known[max(0, len(known)-recentSegments):] {
		longest = max(longest, o.Max-o.Min+1)
	}
	// Guess one file name for each number of transactions that the next segment might hold. The cap keeps the
	// count from overflowing an int.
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
