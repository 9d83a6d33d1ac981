package dbfile

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// loadWarning returns the warning that a node finds in a state directory when it starts.
func loadWarning(dir string) *LossWarning {
	w := &LossWarning{node: &Shared{Logger: slog.New(slog.DiscardHandler)}, name: "app", at: &Location{Dir: dir}, progress: NewProgress()}
	w.load()
	return w
}

func (w *LossWarning) shownIn(d time.Duration) string {
	return w.progress.Status(w.name, "", time.Now().Add(d)).Warning
}

func TestLossWarningSurvivesRestartsForADay(t *testing.T) {
	dir := t.TempDir()
	loadWarning(dir).noteReplaced("", "the file was replaced", 4)
	loadWarning(dir).noteReplaced("", "the file was replaced", 9)
	w := loadWarning(dir)
	for _, want := range []string{"--txid 4", "--txid 9"} {
		if got := w.shownIn(0); !strings.Contains(got, want) {
			t.Errorf("warning = %q, want %q in it", got, want)
		}
	}
	if got := w.shownIn(replacedFor); got != "" {
		t.Errorf("warning after a day = %q, want none", got)
	}
}

func TestAcceptedEpochIsNotReportedAgain(t *testing.T) {
	dir := t.TempDir()
	loadWarning(dir).NoteAbandoned(3)
	warned, err := loadWarning(dir).Clear()
	testenv.Must(t, err)
	if !warned {
		t.Error("Clear() found no warning")
	}
	w := loadWarning(dir)
	w.NoteAbandoned(3)
	if got := w.shownIn(0); got != "" {
		t.Errorf("warning for the same epoch = %q, want none", got)
	}
	w.NoteAbandoned(4)
	if w.shownIn(0) == "" {
		t.Error("a later epoch is not reported")
	}
}
