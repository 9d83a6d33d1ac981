package role

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRecentSetVisitsItsDatabasesOnlyWhenItsResultExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var set RecentSet
		until, visits := time.Now().Add(time.Second), 0
		want := func(recent bool, wantVisits int) {
			t.Helper()
			for range 3 {
				if got := set.cached(func() time.Time { visits++; return until }); got != recent || visits != wantVisits {
					t.Fatalf("recent: %t after %d visits, want %t after %d", got, visits, recent, wantVisits)
				}
			}
		}
		want(true, 1)
		time.Sleep(time.Second - 1)
		want(true, 1)
		time.Sleep(time.Nanosecond)
		want(false, 2)
		until = time.Now().Add(time.Second)
		want(false, 2)
		time.Sleep(staleRecheck)
		want(true, 3)
	})
}
