package restore

import (
	"context"
	"path"
	"time"

	"github.com/lsnode/lsnode/archive/internal/probe"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// To avoid listing a large directory, a poll guesses the name of the next segment file. The name depends on the
// segment's transaction count, so the poll tries every count from 1 up to a limit. The limit leaves room for
// segments larger than the recent ones:
//
//	longest = largest transaction count among the last recentSegments segments
//	limit   = 2*longest + spareGuesses
const (
	recentSegments = 16
	spareGuesses   = 32
)

// Poll returns the archive's newest state, like [Trail.Head]. It is cheaper for a busy archive on an SFTP
// server, where it guesses file names instead of listing the directory. Guessing may miss recent segments.
//
// The result includes everything archived before the returned time. That time is the start of the call if the
// directory was listed, and may be earlier otherwise.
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

// probeRequest builds a request with likely file names for the next segment. A store can test whether those
// files exist, which is cheaper than listing a large directory. The names follow on from the newest uncompacted
// segment in t, so t must have at least one.
func (t *tip) probeRequest() probe.Request {
	folder, known := t.folder.Folder, t.folder.Objects
	var longest walstream.TXID
	for _, o := range known[max(0, len(known)-recentSegments):] {
		longest = max(longest, o.Max-o.Min+1)
	}
	// A segment's file name contains its first and last TXID. The next segment's last TXID is unknown, so try
	// one name for each likely value. The cap keeps the count from overflowing an int.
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
