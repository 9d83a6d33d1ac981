package diskpace

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestReaderLoadsWholePiecesAndRestsOnlyOnASlowDisk(t *testing.T) {
	const pieces, page = 10, 4096
	for request, rest := range map[time.Duration]time.Duration{
		time.Millisecond:      0,
		10 * time.Millisecond: (share - 1) * 10 * time.Millisecond,
		time.Second:           maxRest,
	} {
		synctest.Test(t, func(t *testing.T) {
			var requests, bytes int64
			r := newReader(new(disk), pieces*piece, func(_, n int64) {
				requests, bytes = requests+1, bytes+n
				time.Sleep(request)
			})
			start := time.Now()
			for at := r.size - page; at >= 0; at -= page {
				r.Before(t.Context(), at, page)
			}
			want := pieces*request + (pieces-1)*rest
			if took := time.Since(start); requests != pieces || bytes != r.size || took != want {
				t.Errorf("a backward walk made %d requests for %d bytes in %s, want %d for %d in %s",
					requests, bytes, took, pieces, r.size, want)
			}
			bytes = 0
			for _, i := range []int64{5, 9, 2} {
				r.Before(t.Context(), i*piece, page)
			}
			if r.Before(t.Context(), r.size, page); bytes != 3*page {
				t.Errorf("three scattered reads of known pieces loaded %d bytes, want only their pages", bytes)
			}
		})
	}
}
