package daemon

import (
	"bytes"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const (
	stallVariable = "LSNODE_TEST_REPORT_STALLS"
	// toleratedStall is the pause that a cluster must survive, so a shorter one excuses no failure.
	toleratedStall = time.Second
	stallAttempts  = 3
)

// An attempt logs these messages for the process that decides whether to repeat it.
const (
	stallMessage     = "the machine stalled"
	electionMessage  = "the cluster held an unplanned election"
	lostWriteMessage = "a confirmed write is missing"
	raceMessage      = "WARNING: DATA RACE" // from the race detector
)

// repeatIfMachineStalls runs the body of a top-level test that needs real time, and that fails if the cluster holds an
// unplanned election. Such an election is correct when the machine stalls for longer than a lease.
//
// The body runs in its own process, so that its nodes share no scheduler or garbage collector with the tests in virtual
// time. A failed attempt is repeated only if [excusedByStall] allows it. One attempt must pass every check.
func repeatIfMachineStalls(t *testing.T, body func()) {
	if os.Getenv(stallVariable) != "" {
		reportStalls(t)
		body()
		return
	}
	for attempt := 1; ; attempt++ {
		output, err := runInOwnProcess(t)
		// The prefix keeps tools from mistaking the attempt's results for those of this process.
		t.Logf("attempt %d:\n| %s", attempt, bytes.ReplaceAll(output, []byte("\n"), []byte("\n| ")))
		if err == nil {
			if bytes.Contains(output, []byte("--- SKIP: "+t.Name())) {
				t.Skip("the attempt skipped the test, or a part of it")
			}
			return
		}
		if attempt == stallAttempts || !excusedByStall(string(output)) {
			t.Fatalf("attempt %d failed: %v", attempt, err)
		}
	}
}

// excusedByStall reports whether a failed attempt's output shows both a stall and an unplanned election. Neither can
// explain a data race, a panic or the loss of a confirmed write.
func excusedByStall(output string) bool {
	has := func(message string) bool { return strings.Contains(output, message) }
	return has(stallMessage) && has(electionMessage) && !has(raceMessage) && !has("\npanic: ") && !has(lostWriteMessage)
}

func TestStallExcusesOnlyAnUnplannedElection(t *testing.T) {
	const both = stallMessage + "\n" + electionMessage + "\n"
	for output, want := range map[string]bool{
		both:                    true,
		stallMessage:            false,
		electionMessage:         false,
		both + raceMessage:      false,
		both + lostWriteMessage: false,
		both + "panic: nil map": false,
	} {
		if got := excusedByStall(output); got != want {
			t.Errorf("%q: excused: %t, want %t", output, got, want)
		}
	}
}

func TestSkippedAttemptSkipsTheTest(t *testing.T) {
	t.Run("attempt", func(t *testing.T) {
		repeatIfMachineStalls(t, func() { t.Skip("as intended") })
		t.Error("the skip was reported as a success")
	})
}

// reportUnplannedElection logs electionMessage if the running subtest has failed, and the cluster has held more
// elections since the given epoch than the subtest has provoked.
func (w *trio) reportUnplannedElection(since uint64) {
	if w.t.Failed() && w.epoch() > since+w.plannedElections {
		w.t.Log(electionMessage)
	}
}

// epoch waits for the end of any election, and returns the primary's epoch.
func (w *trio) epoch() uint64 { return uint64(w.primary().status().Epoch) }

func runInOwnProcess(t *testing.T) ([]byte, error) {
	binary, err := os.Executable()
	testenv.Must(t, err)
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	cmd := exec.CommandContext(t.Context(), binary, "-test.v", "-test.failfast", "-test.timeout=5m",
		"-test.run=^"+t.Name()+"$/"+subtests, "-test.gocoverdir="+flag.Lookup("test.gocoverdir").Value.String())
	cmd.Env = append(os.Environ(), stallVariable+"=1")
	return cmd.CombinedOutput()
}

// reportStalls logs stallMessage whenever a timer and an fsync are late by more than toleratedStall, until the test ends.
func reportStalls(t *testing.T) {
	const interval = 250 * time.Millisecond
	f, err := os.OpenFile(filepath.Join(t.TempDir(), "probe"), os.O_CREATE|os.O_WRONLY|os.O_SYNC, 0o600)
	testenv.Must(t, err)
	ended := inBackground(func() {
		defer f.Close()
		for running := true; running; {
			began := time.Now()
			running = backoff.Sleep(t.Context(), interval)
			_, _ = f.WriteString(".") // only the duration matters
			if late := time.Since(began) - interval; late > toleratedStall {
				t.Logf("%s for %v", stallMessage, late)
			}
		}
	})
	t.Cleanup(func() { <-ended })
}
