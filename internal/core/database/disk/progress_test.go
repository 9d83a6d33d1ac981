package disk

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBusyDiskIsNotHung(t *testing.T) {
	const forever = time.Hour
	for name, c := range map[string]struct{ writesFor, syncsFor, hungAfter time.Duration }{
		"no progress":          {0, 0, hangTimeout},
		"busy and then silent": {30 * time.Second, 0, 30*time.Second + hangTimeout},
		"only others' work":    {forever, 0, starveTimeout},
		"the log makes way":    {forever, 2 * time.Minute, 2*time.Minute + starveTimeout},
		"unknown device":       {0, 2 * time.Minute, 2*time.Minute + hangTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			d, began := New(func() []string { return []string{"/"} }), time.Now()
			d.check = func(string, bool) error { <-t.Context().Done(); return nil }
			d.writes = func(fileSystem) string { return min(time.Since(began), c.writesFor).String() }
			for d.startProbes(); d.Err() == nil && time.Since(began) < forever; d.startProbes() {
				if time.Since(began) <= c.syncsFor {
					d.LogSynced(time.Second)
				}
				time.Sleep(ProbeInterval)
			}
			if got := time.Since(began) - ProbeInterval; got != c.hungAfter {
				t.Errorf("%s: hung after %v, want %v", name, got, c.hungAfter)
			}
		})
	}
}

func TestLogSyncReplacesFsyncOfProbe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var measured []time.Duration
		d := New(func() []string { return []string{"/"} })
		d.OnSync = func(took time.Duration) { measured = append(measured, took) }
		d.check = func(_ string, fsync bool) error {
			if fsync {
				time.Sleep(time.Millisecond)
			}
			return nil
		}
		d.LogSynced(time.Second)
		for range 2 {
			if err := d.Probe(); err != nil {
				t.Fatal(err)
			}
			time.Sleep(ProbeInterval)
		}
		if want := []time.Duration{time.Second, time.Millisecond}; !slices.Equal(measured, want) {
			t.Errorf("fsyncs of %v, want %v", measured, want)
		}
	})
}

func TestDataDirStalledAllowsForBusyAndSharedDisks(t *testing.T) {
	for name, c := range map[string]struct {
		path          string
		blocked       time.Duration
		busy, stalled bool
	}{
		"frozen":      {"/proc", time.Second, false, true},
		"brief write": {"/proc", time.Second - 1, false, false},
		"busy":        {"/proc", hangTimeout - 1, true, false},
		"starved":     {"/proc", hangTimeout, true, true},
		"shared":      {"/", time.Hour, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			d := New(func() []string { return []string{"/"} })
			d.measure(time.Minute)
			d.writes = func(fileSystem) string { return "1" }
			if c.busy {
				d.writes = func(fileSystem) string { return time.Now().String() }
			}
			if got := d.DataDirStalled(t.Context(), c.path, time.Second, func() time.Duration { return c.blocked }); got != c.stalled {
				t.Errorf("%s: got %t", name, got)
			}
		})
	}
}
