package cli

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"golang.org/x/sys/unix"
)

var escapes = regexp.MustCompile(`\x1b\[[0-9;]*m`)

// Colors do not affect a table's column alignment. Words such as "primary" are colored in the ROLE and ALIVE
// columns, but not in the test's other columns.
func TestTable(t *testing.T) {
	t.Parallel()
	var lines [2]string
	for i, p := range []palette{false, true} {
		tab := newTable(p, "NODE", "ROLE", "ALIVE", "NOTE")
		tab.indent = " "
		tab.row("primary", "primary", "no", "")
		tab.row("é\x1b[2J", "fenced", "yes", "fenced")
		var b bytes.Buffer
		if err := tab.print(&b); err != nil {
			t.Fatal(err)
		}
		lines[i] = b.String()
	}
	want := " NODE     ROLE     ALIVE  NOTE\n primary  primary  no\n é?[2J    fenced   yes    fenced\n"
	if lines[0] != want {
		t.Errorf("got\n%s, want\n%s", lines[0], want)
	}
	if got := escapes.ReplaceAllString(lines[1], ""); got != want {
		t.Errorf("without colours\n%s, want\n%s", got, want)
	}
	for _, part := range []string{
		" " + bold + "NODE" + resetColor + "     " + bold + "ROLE",
		" primary  " + green + "primary" + resetColor + "  " + red + "no" + resetColor + "\n",
		"  " + red + "fenced" + resetColor + "   " + green + "yes" + resetColor + "    fenced\n",
	} {
		if !strings.Contains(lines[1], part) {
			t.Errorf("no %q in %q", part, lines[1])
		}
	}
}

// openPTY opens a pseudoterminal and returns its master (screen) and slave (end). Output written to the
// slave can be read from the master.
func openPTY(t *testing.T) (screen, end *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		testenv.Missing(t, testenv.Kernel, "needs pseudoterminals: %v", err)
	}
	t.Cleanup(func() { _ = screen.Close() })
	if err := unix.IoctlSetPointerInt(int(screen.Fd()), unix.TIOCSPTLCK, 0); err != nil {
		t.Fatal(err)
	}
	no, err := unix.IoctlGetInt(int(screen.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	if end, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", no), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = end.Close() })
	if err := unix.IoctlSetWinsize(int(end.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: 40, Col: 120}); err != nil {
		t.Fatal(err)
	}
	return screen, end
}

// Colors are enabled on a terminal, unless NO_COLOR or TERM=dumb disables them.
func TestColoursOnTerminal(t *testing.T) {
	t.Parallel()
	_, end := openPTY(t)
	for _, tt := range []struct {
		environ string
		w       io.Writer
		want    palette
	}{
		{"TERM=xterm", end, true},
		{"NO_COLOR=", end, true},
		{"NO_COLOR=1", end, false},
		{"TERM=dumb", end, false},
		{"TERM=xterm", new(bytes.Buffer), false},
	} {
		a := &app{settings: &settings{environ: []string{tt.environ}}}
		if got := a.palette(tt.w); got != tt.want {
			t.Errorf("%s, %T: colours %t", tt.environ, tt.w, got)
		}
	}
}

func TestPluralize(t *testing.T) {
	t.Parallel()
	for n, want := range []string{"0 points", "1 point", "2 points"} {
		if got := pluralize(n, "point"); got != want {
			t.Errorf("%d: %q", n, got)
		}
	}
}
