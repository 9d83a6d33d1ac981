package restore

import (
	"context"
	"path"
	"time"

	"github.com/lsnode/lsnode/archive/internal/probe"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// The next segment is assumed to have at most twice as many transactions as the longest of the last
// recentSegments, plus spareGuesses.
const (
	recentSegments = 16
	spareGuesses   = 32
)

// Poll is like [Trail.Head], but its cost does not grow with a busy archive on an SFTP server. In exchange, the
// head is only known to include everything that was archived by the time complete. That is the start of the call
// on other stores, and whenever the head has not changed for ten seconds.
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

// probeRequest describes the likely successors of the tip's raw segments, of which there must be at least one.
func (t *tip) probeRequest() probe.Request {
	folder, known := t.folder.Folder, t.folder.Objects
	var longest walstream.TXID
	for _, o := range known[max(0, len(known)-recentSegments):] {
		longest = max(longest, o.Max-o.Min+1)
	}
	guesses := 2*min(longest, 1<<24) + spareGuesses // The limit prevents an overflow.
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
