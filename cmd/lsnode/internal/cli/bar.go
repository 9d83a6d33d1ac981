package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/node/api"
)

// bar is a progress bar. It prints nothing unless its output is a terminal.
type bar struct {
	w         io.Writer // nil if the output is not a terminal
	lastDrawn time.Time
	visible   bool
}

const barWidth = 30

func newBar(w io.Writer) *bar {
	if isTerminal(w) {
		return &bar{w: w}
	}
	return &bar{}
}

// show draws the progress of a restore or check, if the total size is known. It redraws at most every 100
// ms, except for the final update. It is not safe for concurrent use.
func (b *bar) show(p restore.Progress) {
	if b.w == nil || p.AllBytes == 0 || time.Since(b.lastDrawn) < 100*time.Millisecond && p.Objects < p.AllObjects {
		return
	}
	b.draw(restoreProgressLine(p))
}

// draw overwrites the current terminal line with text.
func (b *bar) draw(text string) {
	if b.w == nil {
		return
	}
	b.lastDrawn = time.Now()
	b.visible = text != ""
	fmt.Fprintf(b.w, "\r%s\x1b[K", text)
}

// showElapsed shows an activity and its running time until stop is called, which erases the line.
func (b *bar) showElapsed(activity string) (stop func()) {
	done, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		start, tick := time.Now(), time.Tick(time.Second)
		for {
			b.draw(fmt.Sprintf("%s: %s", printable(activity), time.Since(start).Round(time.Second)))
			select {
			case <-tick:
			case <-done:
				b.draw("")
				return
			}
		}
	}()
	return func() {
		close(done)
		<-stopped
	}
}

// restoreProgressLine formats p as a progress bar with byte and object counts.
func restoreProgressLine(p restore.Progress) string {
	return fmt.Sprintf("%s  %s of %s, %d of %d objects", gauge(p.Bytes, p.AllBytes), formatSize(p.Bytes), formatSize(p.AllBytes),
		p.Objects, p.AllObjects)
}

// replicaProgressLine formats a progress bar for the first database that reports progress, followed by the
// number of other such databases. It returns "" if no database reports progress.
func replicaProgressLine(databases []api.Database) string {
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

// gauge formats done out of total as a bar and a percentage. total must be positive.
func gauge(done, total int64) string {
	done = min(max(done, 0), total)
	full := int(barWidth * done / total)
	return fmt.Sprintf("[%s%s] %3d%%", strings.Repeat("#", full), strings.Repeat(".", barWidth-full), 100*done/total)
}

// erase removes the bar until its next update, so that other output can use the line.
func (b *bar) erase() {
	if b.visible {
		b.draw("")
	}
}

func (b *bar) finish() {
	if !b.lastDrawn.IsZero() {
		fmt.Fprintln(b.w)
	}
}
