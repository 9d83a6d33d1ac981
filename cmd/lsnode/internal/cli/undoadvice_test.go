//go:build linux && cgo

package cli

import (
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/shell"
	"github.com/lsnode/lsnode/cmd/lsnode/internal/undo"
)

func TestUndoAdvisesAClientThatAcceptsItsLongestStatement(t *testing.T) {
	for longest, want := range map[int]string{shell.MaxStatement: "\n  lsnode sql app", shell.MaxStatement + 1: "\n  sqlite3 -bail"} {
		if got := applyAdvice(&undo.Result{Longest: longest}, "app", false); !strings.Contains(got, want) {
			t.Errorf("for a statement of %d bytes, the advice is %q, want %q", longest, got, want)
		}
	}
}
