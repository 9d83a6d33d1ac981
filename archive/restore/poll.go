package restore

import (
	"context"
	"path"
	"time"

	"github.com/lsnode/lsnode/archive/internal/probe"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// These constants determine how many file names a poll tries when it guesses the next segment's name instead of
// listing a directory. There is one name for each possible number of transactions in the segment. The poll
// finds the most transactions in any of the last recentSegments segments, doubles that number, and adds
// spareGuesses.
const (
	recentSegments = 16
	spareGuesses   = 32
)

// Poll returns the archive's newest state, like [Trail.Head], but is cheaper for a busy archive on an SFTP
// server. There it may guess the names of new segments instead of listing the directory, so it can miss a
// recent segment.
//
// The returned head includes everything that was archived before the returned time. That time is the start of
// the call if the store is not SFTP, or if the head has not changed for ten seconds.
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

// probeRequest returns a request that lets a store find new uncompacted segments by guessing their names
// instead of listing a directory. t must have at least one uncompacted segment cached.
func (t *tip) probeRequest() probe.Request {
	folder, known := t.folder.Folder, t.folder.Objects
	var longest walstream.TXID
	for _, o := range known[max(0, len(known)-recentSegments):] {
		longest = max(longest, o.Max-o.Min+1)
	}
	// Cap the segment length at 1<<24 transactions, so that the number of guesses cannot overflow an int.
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
