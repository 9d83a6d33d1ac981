package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/node/api"
)

// bar shows progress on a terminal, and nothing anywhere else.
type bar struct {
	w     io.Writer // nil: no terminal
	shown time.Time
}

const barWidth = 30

func newBar(w io.Writer) *bar {
	if isTerminal(w) {
		return &bar{w: w}
	}
	return &bar{}
}

// show is called by one goroutine at a time.
func (b *bar) show(p restore.Progress) {
	if b.w == nil || p.AllBytes == 0 || time.Since(b.shown) < 100*time.Millisecond && p.Objects < p.AllObjects {
		return
	}
	b.draw(line(p))
}

// draw shows a line in place of the one before.
func (b *bar) draw(text string) {
	if b.w == nil {
		return
	}
	b.shown = time.Now()
	fmt.Fprintf(b.w, "\r%s\x1b[K", text)
}

// line is the bar as text.
func line(p restore.Progress) string {
	return fmt.Sprintf("%s  %s of %s, %d of %d objects", gauge(p.Bytes, p.AllBytes), size(p.Bytes), size(p.AllBytes),
		p.Objects, p.AllObjects)
}

// copyLine is the bar, as text, of the first copy that is on its way; empty:
// none is.
func copyLine(databases []api.Database) string {
	first, more := "", 0
	for _, db := range databases {
		p := db.Progress
		if p == nil || p.Total <= 0 {
			continue
		}
		if first != "" {
			more++
			continue
		}
		first = fmt.Sprintf("%s  %s %s, %d of %d %s", gauge(p.Done, p.Total), printable(db.Name), db.State, p.Done, p.Total,
			printable(p.Unit))
	}
	if more > 0 {
		first += fmt.Sprintf(", and %d more", more)
	}
	return first
}

// gauge draws how much is done.
func gauge(done, total int64) string {
	done = min(max(done, 0), total)
	full := int(barWidth * done / total)
	return fmt.Sprintf("[%s%s] %3d%%", strings.Repeat("#", full), strings.Repeat(".", barWidth-full), 100*done/total)
}

func (b *bar) end() {
	if !b.shown.IsZero() {
		fmt.Fprintln(b.w)
	}
}
