package reconcile

import "testing"

// These schedules occur about once in a million, so the default range of seeds has none of them. Each must end without a
// violation, and count as a known limitation only where that is listed.
func TestRareSchedules(t *testing.T) {
	for name, c := range map[string]struct {
		schedule  func(uint64, *rules, func(string)) *world
		seed      uint64
		gap, lost int
	}{
		"an unfinished fetch has a commit that the primary lost": {schedule: randomScheduleForNewDatabase, seed: 81588},
		"fencing copies a foreign header page into the WAL":      {schedule: randomScheduleForNewDatabase, seed: 430186},
		"a backup reverts checkpointed, uncaptured commits":      {schedule: randomScheduleForNewDatabase, seed: 602485, gap: 1},
		"only a truncated WAL hides the last copy's damage":      {schedule: randomScheduleWithDisagreement, seed: 96494, lost: 1},
		"a copy finishes after its first step was accepted":      {schedule: randomSchedule, seed: 786729, gap: 1},
		"a copy restores a rotten page that a commit has used":   {schedule: randomSchedule, seed: 2903403, gap: 1},
		"a WAL without the mark stays beside another file":       {schedule: randomSchedule, seed: 2955723},
		"a WAL stays beside a backup with the same header page":  {schedule: randomSchedule, seed: 2346054},
	} {
		w := c.schedule(c.seed, &rules{}, nil)
		if w.violation != "" || w.counts.gap != c.gap || w.counts.lost != c.lost {
			t.Errorf("%s: violation %q, counts %+v", name, w.violation, w.counts)
		}
	}
}
