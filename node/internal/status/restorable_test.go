package status

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

func TestOpenPageListsOnlyChangedArchivesAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tenants, cost = 200, 7
		var (
			names   []string
			archive api.Archive
			known   []listing
			failing bool
		)
		for i := range tenants {
			names = append(names, fmt.Sprint("t", i))
			archive.Databases = append(archive.Databases, api.ArchiveDatabase{Name: names[i], TXID: "1"})
		}
		cache := restorableCache{}
		watch := func(d time.Duration) (listings int) {
			for end := time.Now().Add(d); time.Now().Before(end); {
				var pause time.Duration
				known, pause = cache.refresh(names, archive, 30*24*time.Hour, func(name string) (api.Restorable, int) {
					listings++
					if failing {
						return api.Restorable{Database: name, Error: "denied"}, cost
					}
					return api.Restorable{Database: name, To: time.Now()}, cost
				})
				time.Sleep(pause)
			}
			if limit := 2*int(d.Seconds()) + roundRequests + cost; listings*cost > limit {
				t.Errorf("%d requests in %s, want at most %d", listings*cost, d, limit)
			}
			return listings
		}
		want := func(what string, got, want int) {
			t.Helper()
			if got != want {
				t.Errorf("%s: %d, want %d", what, got, want)
			}
		}
		first := watch(time.Minute)
		want("known ranges after a minute", len(known), first)
		want("listings of idle tenants", first+watch(20*time.Minute), tenants)
		archive.Databases[150].TXID = "2"
		want("listings after one upload", watch(time.Second), 1)
		archive.Databases[150].TXID = "3"
		want("listings right after another upload", watch(30*time.Second), 0)
		want("listings a minute later", watch(time.Minute), 1)

		time.Sleep(25 * time.Hour)
		failing = true
		watch(15 * time.Minute)
		if known[tenants-1].Error == "" {
			t.Error("the last tenant is not listed again after a day, while the others fail")
		}
		failing = false
		want("listings after an outage", watch(20*time.Minute), tenants)
		names = names[:1]
		watch(time.Second)
		want("cached listings after deletions", len(cache), 1)
	})
}

func TestSlowFirstListingDoesNotEndTheRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		known, _ := restorableCache{}.refresh([]string{"slow", "a", "b"}, api.Archive{}, time.Hour, func(name string) (api.Restorable, int) {
			if name == "slow" {
				time.Sleep(time.Minute)
			}
			return api.Restorable{Database: name}, 1
		})
		if len(known) != 3 {
			t.Errorf("the round has listed %v, want all three databases", known)
		}
	})
}

func TestErrorsOfARepairedStoreDisappearInOneRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var names []string
		for i := range 200 {
			names = append(names, fmt.Sprint("t", i))
		}
		cache := restorableCache{}
		round := func(fails func(name string) bool) (failed []string) {
			known, pause := cache.refresh(names, api.Archive{}, time.Hour, func(name string) (api.Restorable, int) {
				if fails(name) {
					return api.Restorable{Database: name, Error: "denied"}, 1
				}
				return api.Restorable{Database: name, To: time.Now()}, 7
			})
			time.Sleep(pause)
			for _, r := range known {
				if r.Error != "" {
					failed = append(failed, r.Database)
				}
			}
			return failed
		}
		if failed := round(func(string) bool { return true }); len(failed) != roundRequests {
			t.Fatalf("%d errors during the outage, want %d", len(failed), roundRequests)
		}
		damaged := func(name string) bool { return name == "t5" }
		if failed := round(damaged); len(failed) > 1 {
			t.Errorf("errors after the repair: %v, want at most that of t5", failed)
		}
		for i := range 20 {
			if failed := round(damaged); fmt.Sprint(failed) != "[t5]" {
				t.Fatalf("errors in later round %d: %v, want that of the damaged archive t5", i, failed)
			}
		}
	})
}

func TestRestoreWindowIncludesTheUploadsSinceItsListing(t *testing.T) {
	listed := time.Date(2026, 5, 6, 7, 8, 9, 0, time.UTC)
	newest := listed.Add(5 * time.Minute)
	archiveAt := func(at time.Time, problem string) api.Archive {
		return api.Archive{Databases: []api.ArchiveDatabase{{Name: "app", TXID: "1", At: at.Format(time.RFC3339Nano), Error: problem}}}
	}
	for name, tt := range map[string]struct {
		found time.Time // the end of the listed range
		now   api.Archive
		want  time.Time
	}{
		"later uploads":                    {listed, archiveAt(newest, ""), newest},
		"a follower's older report":        {newest, archiveAt(listed, ""), newest},
		"a failing archive":                {listed, archiveAt(newest, "an object is missing"), listed},
		"a listing that lacked an upload":  {listed.Add(-time.Second), archiveAt(newest, ""), listed.Add(-time.Second)},
		"a listing that has found nothing": {time.Time{}, archiveAt(newest, ""), time.Time{}},
	} {
		known, _ := restorableCache{}.refresh([]string{"app"}, archiveAt(listed, ""), time.Hour, func(name string) (api.Restorable, int) {
			return api.Restorable{Database: name, To: tt.found}, 1
		})
		if got := currentRanges(known, tt.now)[0].To; !got.Equal(tt.want) {
			t.Errorf("%s: the window ends at %s, want %s", name, got, tt.want)
		}
	}
}
