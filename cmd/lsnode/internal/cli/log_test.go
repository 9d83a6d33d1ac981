package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"log"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A log message that keeps repeating is written at growing intervals, with the number of suppressed
// repetitions.
func TestLogThrottlesRepeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		a := &app{err: &out}
		log := a.logger().With("part", "archive")
		// Log the same warning 600 times, 2 seconds apart, which takes 20 minutes of simulated time.
		for range 600 {
			log.Warn("store refuses", "error", errors.New("denied"), "retry_in", 2*time.Second)
			time.Sleep(2 * time.Second)
		}
		log.Warn("store refuses", "error", errors.New("another"))
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		// Expect eight lines. The logger lets the first three of the 600 identical warnings through
		// (throttleAfter), and then four more at intervals of 1, 2, 4 and 8 minutes. The eighth line is the
		// final warning, which has a different error.
		if len(lines) != 8 || !strings.Contains(lines[3], `"repeated":29`) || !strings.Contains(lines[7], "another") {
			t.Errorf("%d lines:\n%s", len(lines), out.String())
		}
		if !strings.Contains(lines[0], `"retry_in":"2s"`) {
			t.Errorf("a duration has no unit: %s", lines[0])
		}
	})
}

func TestLogThrottleKeepsDistinctRecords(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	a := &app{err: &out}
	a.logLevel.Set(slog.LevelDebug)
	for i := range 10 {
		a.logger().Info("role", "epoch", i)
		a.logger().Debug("the same")
	}
	if got := strings.Count(out.String(), "\n"); got != 20 {
		t.Errorf("%d lines of 20:\n%s", got, out.String())
	}
}

func TestStandardLogBecomesJSON(t *testing.T) {
	defer log.SetFlags(log.Flags())
	defer log.SetOutput(log.Writer())
	var out bytes.Buffer
	redirectStandardLog((&app{err: &out}).logger())
	log.Print("Unsolicited response")
	log.SetOutput(io.Discard) // waits for other goroutines' writes
	for line := range strings.Lines(out.String()) {
		var record struct{ Level, Msg string }
		if json.Unmarshal([]byte(line), &record) == nil && record.Level == "WARN" && record.Msg == "Unsolicited response" {
			return
		}
	}
	t.Errorf("the log is %q", out.String())
}
