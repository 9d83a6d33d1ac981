package leasing

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
)

var wan = lease.LevelWAN.Timing()

func openWith(t *testing.T, dir string, timing lease.Timing) *Voter {
	t.Helper()
	v, err := OpenVoter(dir, timing)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// linesOfVersion2 returns how many lines of promise.json are in format version 2. That is the newest format
// that older binaries can read.
func linesOfVersion2(t *testing.T, dir string) int {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, promiseFile))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Count(string(text), `"version":2`)
}

func TestRecordSurvivesRestart(t *testing.T) {
	for name, c := range map[string]struct {
		configured lease.Timing
		readable   int
	}{"raised": {lan, 0}, "configured": {wan, 2}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			v := openWith(t, dir, c.configured)
			if err := v.StoreRecord(wan.Lease); err != nil {
				t.Fatal(err)
			}
			// Vote in two epochs. Votes are saved alternately to the two lines of promise.json, so this
			// rewrites both lines before the checks below.
			for _, epoch := range []uint64{7, 8} {
				if err := v.Ask(t.Context(), epoch, 0, false); err != nil {
					t.Fatal(err)
				}
			}
			if n := linesOfVersion2(t, dir); n != c.readable {
				t.Errorf("an older binary accepts %d lines, want %d", n, c.readable)
			}
			before := clock.Now()
			v = openWith(t, dir, lan)
			if d := v.core.Ask(before, 9, 8); v.Promised() != 8 || d.Wait < wan.Lease {
				t.Errorf("restarted with lan: epoch %d, %+v", v.Promised(), d)
			}
		})
	}
}

func TestLoweredRecordIsReadableByOlderBinaries(t *testing.T) {
	dir := t.TempDir()
	v := openWith(t, dir, lan)
	for _, floor := range []time.Duration{wan.Lease, lan.Lease} {
		if err := v.StoreRecord(floor); err != nil {
			t.Fatal(err)
		}
	}
	if linesOfVersion2(t, dir) != 2 || openWith(t, dir, lan).Limit(wan.Lease) != lan.Lease {
		t.Error("the record is still raised")
	}
}

func TestShorterLeaseUntilRecordIsStored(t *testing.T) {
	dir := t.TempDir()
	v, obstacle := openWith(t, dir, lan), filepath.Join(dir, promiseFile)
	if err := os.Mkdir(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	v.Limit(wan.Lease)
	if err := v.StoreRecord(wan.Lease); err == nil || v.Limit(wan.Lease) != lan.Lease || v.Renew(1, wan.Lease) {
		t.Fatalf("a lease that is not recorded is granted: %v", err)
	}
	if err := os.Remove(obstacle); err != nil {
		t.Fatal(err)
	}
	if err := v.StoreRecord(wan.Lease); err != nil || !v.Renew(1, wan.Lease) {
		t.Errorf("the recorded lease is refused: %v", err)
	}
}

func TestKeeperPublishesMarginAndMeasuresStall(t *testing.T) {

	k := NewAdaptiveKeeper(3, "a", func() lease.Timing { return lan }, slog.New(slog.DiscardHandler), nil)
	var published lease.Timing
	k.PublishTiming = func(_ uint64, _ time.Duration, timing lease.Timing) { published = timing }
	k.SetMembers(func() ([]string, bool) { return []string{"a", "b", "c"}, true }, nil)
	renew := func(ago time.Duration, timing lease.Timing) {
		sent := clock.Now() - ago
		k.recordGrant("a", sent, timing)
		k.recordGrant("b", sent, timing)
		if published != timing {
			t.Errorf("published %+v, want %+v", published, timing)
		}
	}
	renew(time.Second, lan)
	k.Resign()
	if delay, stalled := k.Stall(); !stalled || delay < time.Second-lan.Renewal {
		t.Errorf("a second without a renewal: %v, %v", delay, stalled)
	}

	k = NewAdaptiveKeeper(4, "a", k.timing, k.logger, nil)
	k.PublishTiming = func(_ uint64, _ time.Duration, timing lease.Timing) { published = timing }
	k.SetMembers(func() ([]string, bool) { return []string{"a", "b", "c"}, true }, nil)
	renew(3*time.Second, wan)
	if _, stalled := k.Stall(); stalled {
		t.Error("a deadline from before the level fell counts as a stall")
	}
}

// A write that reports an error may have replaced the file nevertheless.
func TestRecordIsRewrittenAfterAFailedWrite(t *testing.T) {
	dir := t.TempDir()
	v, path := openWith(t, dir, lan), filepath.Join(dir, promiseFile)
	if err := errors.Join(v.StoreRecord(wan.Lease), os.Remove(path), os.Mkdir(path, 0o700)); err != nil {
		t.Fatal(err)
	}
	if v.StoreRecord(lan.Lease) == nil {
		t.Fatal("the write did not fail")
	}
	if err := errors.Join(os.Remove(path), v.StoreRecord(wan.Lease)); err != nil || openWith(t, dir, lan).Record() != wan.Lease {
		t.Errorf("the longer lease is not on disk: %v", err)
	}
}

func TestLongerOfTwoStoredRecordsApplies(t *testing.T) {
	long, _ := json.Marshal(newPromise(1, record{wan.Lease, true}))
	short, _ := json.Marshal(newPromise(2, record{}))
	for _, lines := range [][2][]byte{{long, short}, {short, long}} {
		var p promises
		err := p.parse(fmt.Appendf(nil, "%-*s\n%-*s\n", promiseLine-1, lines[0], promiseLine-1, lines[1]))
		if err != nil || p.record.lease != wan.Lease || !p.needsRewrite {
			t.Errorf("%s: got %+v, %v", lines, p, err)
		}
	}
}
