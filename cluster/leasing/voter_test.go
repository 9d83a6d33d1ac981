package leasing

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/clock"
	"github.com/lsnode/lsnode/cluster/lease"
	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func open(t *testing.T, dir string) *Voter {
	t.Helper()
	v, err := OpenVoter(dir, lease.Timing{Renewal: 20 * time.Millisecond, Lease: 200 * time.Millisecond, Margin: 20 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// TestPromiseSurvivesRestart checks that a voter that has accepted a candidate's epoch still refuses lower
// epochs after it is reopened.
func TestPromiseSurvivesRestart(t *testing.T) {
	dir := t.TempDir()
	v := open(t, dir)
	if err := v.Ask(t.Context(), 7, 0, false); err != nil {
		t.Fatal(err)
	}
	v = open(t, dir)
	if got := v.Promised(); got != 7 {
		t.Errorf("promised %d", got)
	}
	if err := v.Ask(t.Context(), 6, 5, false); !errors.Is(err, ErrPromised) {
		t.Errorf("a lower epoch: %v", err)
	}
	if v.Renew(6, time.Millisecond) {
		t.Error("a lower epoch got a promise")
	}
}

func TestPromiseThatCantBeKeptIsNotGiven(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	v := open(t, dir)
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	if err := v.Ask(t.Context(), 7, 0, false); err == nil {
		t.Error("answered without a durable promise")
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := v.Ask(t.Context(), 7, 0, false); err != nil {
		t.Errorf("asked again: %v", err)
	}
	if got := open(t, dir).Promised(); got != 7 {
		t.Errorf("promised %d", got)
	}
}

// TestRequestIsHeld checks that a voter withholds its vote while an earlier primary may still write. It covers
// two cases:
//   - The voter has granted a lease, and waits for that lease to expire.
//   - The voter is itself primary, and waits until its databases are fenced (read-only).
func TestRequestIsHeld(t *testing.T) {
	testenv.Extended(t, "is slow")
	v := open(t, t.TempDir())
	began := clock.Now()
	v.Renew(1, 200*time.Millisecond)
	if err := v.Ask(t.Context(), 2, 1, false); err != nil {
		t.Fatal(err)
	}
	if waited := clock.Now() - began; waited < 200*time.Millisecond {
		t.Errorf("answered after %v", waited)
	}

	v.BecomePrimary(2)
	answered := make(chan error, 1)
	go func() { answered <- v.Ask(t.Context(), 3, 2, false) }()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := v.Ask(ctx, 3, 2, false); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a primary has answered: %v", err)
	}
	v.Fenced(2)
	if err := <-answered; err != nil {
		t.Error(err)
	}
}

func TestBrokenPromiseFileIsRefused(t *testing.T) {
	dir := t.TempDir()
	for _, content := range []string{"", "{", `{"version":2,"epoch":1}`, `{"version":1,"epoch":-1}`, `{"version":3,"epoch":1}`} {
		if err := os.WriteFile(filepath.Join(dir, promiseFile), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if v, err := OpenVoter(dir, lease.Timing{}); err == nil {
			t.Errorf("%q was read as %d", content, v.Promised())
		}
	}
}

// overwrite replaces a file's content in place with text of the same length. [os.WriteFile] would truncate
// the file first, which makes some file systems wait for the disk.
func overwrite(path string, text []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(text)
	return errors.Join(err, f.Close())
}

// TestTornPromise tests promise.json, the file in which a voter stores the highest epoch that it has voted in.
// After a write that is torn at any byte, the file must yield the old or the new epoch. A version 1 file must
// also be readable.
func TestTornPromise(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, promiseFile)
	if err := os.WriteFile(path, []byte("{\n  \"version\": 1,\n  \"epoch\": 5\n}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := open(t, dir).Promised(); got != 5 {
		t.Errorf("version 1: promised %d", got)
	}
	for epoch := uint64(6); epoch < 120; epoch += 19 {
		before, _ := os.ReadFile(path)
		v := open(t, dir)
		last := v.Promised()
		if err := v.Ask(t.Context(), epoch, 0, false); err != nil {
			t.Fatal(err)
		}
		if got := open(t, dir).Promised(); got != epoch {
			t.Fatalf("promised %d, want %d", got, epoch)
		}
		after, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for cut := 0; len(before) == len(after) && cut <= promiseLine; cut++ {
			torn := slices.Clone(before)
			for i := range torn {
				if i%promiseLine < cut {
					torn[i] = after[i]
				}
			}
			if err := overwrite(path, torn); err != nil {
				t.Fatal(err)
			}
			if got := open(t, dir).Promised(); got != last && got != epoch {
				t.Fatalf("cut after %d bytes: promised %d, was %d, then %d", cut, got, last, epoch)
			}
		}
		if err := os.WriteFile(path, after, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// TestFileOfLaterVersion checks that a promise file from a newer version is rejected with advice to
// upgrade.
func TestFileOfLaterVersion(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, promiseFile), []byte(`{"version":4}`), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := OpenVoter(dir, lease.Timing{})
	for _, text := range []string{promiseFile, "newer lsnode (format version 4, supported up to ", "; upgrade this node"} {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%v does not say %q", err, text)
		}
	}
}

func TestVoteWaitsUntilThePrimaryCannotWrite(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*Voter)
		alone     bool
		want      time.Duration
	}{
		"deposed":    {(*Voter).Deposed, false, time.Second + lan.Lease},
		"fenced":     {func(v *Voter) { v.Fenced(2) }, false, time.Second},
		"sole voter": {func(v *Voter) { v.Fenced(2) }, true, 0},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			v, began := openWith(t, t.TempDir(), lan), time.Now()
			v.BecomePrimary(2)
			time.AfterFunc(time.Second, func() { c.meanwhile(v) })
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if err := v.Ask(ctx, 3, 2, c.alone); err != nil || time.Since(began) != c.want {
				t.Errorf("voted after %v, want %v: %v", time.Since(began), c.want, err)
			}
		})
	}
}

func TestVoteAndRecordAreFsynced(t *testing.T) {
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		v := openWith(t, dir, lan)
		return func() error { return errors.Join(v.StoreRecord(wan.Lease), v.Ask(t.Context(), 7, 0, false)) }
	}, ".promise.json.#.tmp", ". [promise.json]", "promise.json")
}

// Concurrent votes can reach the disk out of order.
func TestStoredEpochNeverFalls(t *testing.T) {
	dir := t.TempDir()
	v := open(t, dir)
	if err := errors.Join(v.save(7), v.save(6), v.save(5), v.StoreRecord(wan.Lease)); err != nil {
		t.Fatal(err)
	}
	if got := open(t, dir).Promised(); got != 7 {
		t.Errorf("promised %d", got)
	}
}

func TestUnreadablePromiseFileIsRefused(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, promiseFile), 0o700); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenVoter(dir, lan); !errors.Is(err, syscall.EISDIR) {
		t.Errorf("got error %v", err)
	}
}
