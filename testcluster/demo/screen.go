package demo

import (
	"fmt"
	"io"
	"strings"
	"sync"
	"time"
)

// screen prints progress messages and, on a terminal, a status table below them that is redrawn in place.
// It is safe for concurrent use.
type screen struct {
	terminal  bool
	startedAt time.Time

	mu    sync.Mutex
	out   io.Writer // guarded by mu
	drawn []string  // the table currently on the terminal; guarded by mu
}

func newScreen(out io.Writer, terminal bool) *screen {
	return &screen{terminal: terminal, startedAt: time.Now(), out: out}
}

// logf prints a timestamped message above the table.
func (s *screen) logf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	line := fmt.Sprintf("%6.1fs  ", time.Since(s.startedAt).Seconds()) + fmt.Sprintf(format, args...)
	if s.terminal {
		line = "\x1b[1m" + line + "\x1b[0m"
	}
	s.writeLocked(append([]string{line}, s.drawn...))
}

// draw replaces the status table on the terminal with the given lines, or removes it if there are none. If the
// output is not a terminal, draw only prints the lines.
func (s *screen) draw(table []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeLocked(table)
	if s.terminal {
		s.drawn = table
	}
}

// writeLocked erases the current table and writes lines in its place. It ignores write errors, so that a
// broken terminal does not stop the demo.
func (s *screen) writeLocked(lines []string) {
	var b strings.Builder
	if len(s.drawn) > 0 {
		fmt.Fprintf(&b, "\x1b[%dA\x1b[J", len(s.drawn))
	}
	for _, line := range lines {
		b.WriteString(line)
		b.WriteByte('\n')
	}
	io.WriteString(s.out, b.String())
}
