package child

import "testing"

func TestOnlyARunThatHasFinishedNormallyIsNoFailure(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		command      string
		recycles     bool
		wantFailures int
	}{
		"finished":             {"sleep 1.1", true, 0},
		"too short":            {"true", true, 1},
		"another status":       {"sleep 1.1; exit 12", true, 1},
		"a background process": {"sh -c 'sleep 4 >/dev/null 2>&1 &'; sleep 1.1", true, 1},
		"a daemon":             {"sh -c 'setsid sleep 4 >/dev/null 2>&1 &'; sleep 1.1", true, 1},
		"a pipeline":           {"(sleep 1.1; exit 12) | cat", true, 1},
		"not a job worker":     {"sleep 1.1", false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := runChild(t, Config{Command: tt.command, Recycles: tt.recycles, Supervise: true, NoForward: true})
			s := b.awaitState("the first run ends", func(s State) bool { return s.Run > 1 || s.Failures > 0 })
			if got := min(s.Failures, 1); got != tt.wantFailures {
				t.Errorf("Failures = %d, want %d", got, tt.wantFailures)
			}
		})
	}
}
