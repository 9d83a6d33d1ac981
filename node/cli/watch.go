package cli

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/alecthomas/kong"
	"golang.org/x/term"

	"github.com/lsnode/lsnode/node/api"
)

const (
	defaultInterval = time.Second
	minInterval     = 100 * time.Millisecond
)

// interval is the value of a flag that may be given without one: --watch,
// --watch=2s, --watch 2s. Zero means that it was not given.
type interval time.Duration

// IsBool lets the flag stand alone.
func (*interval) IsBool() bool { return true }

// Decode implements [kong.MapperValue].
func (i *interval) Decode(ctx *kong.DecodeContext) error {
	if !ctx.Scan.Peek().IsValue() {
		*i = interval(defaultInterval)
		return nil
	}
	text := fmt.Sprint(ctx.Scan.Pop().Value)
	d, err := time.ParseDuration(text)
	if err != nil || d < minInterval {
		return fmt.Errorf("want a time from %s on, such as 2s, but got %q", minInterval, text)
	}
	*i = interval(d)
	return nil
}

// watch shows what get returns, again and again, until the program is told to
// stop. A node that can't be reached at first is an error; later it is waited for.
func (a *app) watch(every time.Duration, v view, get func() (api.Status, error)) (err error) {
	defer func() { err = errors.Join(err, v.end()) }()
	for reached := false; ; {
		st, err := get()
		switch {
		case a.ctx.Err() != nil:
			return nil
		case err == nil:
			reached = true
			err = v.show(st)
		case reached:
			err = v.lost(err)
		}
		if err != nil {
			return err
		}
		select {
		case <-a.ctx.Done():
			return nil
		case <-time.After(every):
		}
	}
}

// view is where a watched status is shown. Only one goroutine uses it.
type view interface {
	show(st api.Status) error // st is what the node knows now
	lost(cause error) error   // the node can't be asked at present
	end() error
}

// newView returns one that redraws a terminal, or writes line by line what
// changes to anything else, and where JSON is wanted.
func (c *statusCmd) newView(a *app) view {
	if f, ok := a.out.(*os.File); ok && isTerminal(f) && !c.JSON {
		return &screen{
			w: f, palette: a.palette(f), every: time.Duration(c.Watch),
			height: func() int { _, rows, _ := term.GetSize(int(f.Fd())); return cmp.Or(rows, 24) },
		}
	}
	return &changes{w: a.out, err: a.err, json: c.JSON}
}

// changes writes each status that differs from the one before.
type changes struct {
	w, err io.Writer
	json   bool
	last   []byte // what was shown last, without clocks
	gone   bool   // it was said that the node can't be asked
}

func (v *changes) show(st api.Status) error {
	v.gone = false
	key, err := json.Marshal(withoutClocks(st))
	if err != nil {
		return fmt.Errorf("write status: %w", err)
	}
	if bytes.Equal(key, v.last) {
		return nil
	}
	v.last = key
	var b bytes.Buffer
	if v.json {
		err = json.NewEncoder(&b).Encode(st)
	} else {
		fmt.Fprintf(&b, "%s\n", time.Now().Format("2006-01-02 15:04:05.000"))
		err = writeStatus(&b, false, st)
		b.WriteByte('\n')
	}
	if err == nil {
		_, err = b.WriteTo(v.w)
	}
	if err != nil {
		return fmt.Errorf("write status: %w", err)
	}
	return nil
}

func (v *changes) lost(cause error) error {
	if !v.gone {
		fmt.Fprintf(v.err, "lsnode: %v: asking again\n", cause)
	}
	v.gone = true
	return nil
}

func (v *changes) end() error { return nil }

// withoutClocks returns what of a status changes only when something happens.
func withoutClocks(st api.Status) api.Status {
	st.Databases = slices.Clone(st.Databases)
	for i := range st.Databases {
		st.Databases[i].LagMS = 0
	}
	st.Archive.Databases = withoutWaiting(st.Archive.Databases)
	st.Archive.Places = slices.Clone(st.Archive.Places)
	for i, p := range st.Archive.Places {
		st.Archive.Places[i].Databases = withoutWaiting(p.Databases)
	}
	return st
}

// withoutWaiting returns archived databases without what grows by itself.
func withoutWaiting(databases []api.ArchiveDatabase) []api.ArchiveDatabase {
	databases = slices.Clone(databases)
	for i := range databases {
		databases[i].BacklogSeconds = 0
	}
	return databases
}

// screen redraws a terminal in place, without a flicker. Long lines are cut off
// at the terminal's edge, and what is below its last line is counted.
type screen struct {
	w       io.Writer
	palette palette
	every   time.Duration
	height  func() int // of the terminal, in lines
	body    string     // the status shown last
	drawn   bool
}

func (v *screen) show(st api.Status) error {
	var b strings.Builder
	if err := writeStatus(&b, v.palette, st); err != nil {
		return err
	}
	v.body = b.String()
	return v.draw("")
}

func (v *screen) lost(cause error) error { return v.draw(printable(cause.Error()) + ": asking again") }

// What a terminal is told: to hide the cursor, to cut lines off, to clear; and
// the opposite.
const (
	screenBegin = "\x1b[?25l\x1b[?7l\x1b[2J"
	screenEnd   = "\x1b[?7h\x1b[?25h"
)

func (v *screen) draw(problem string) error {
	text := fmt.Sprintf("%s, every %s; ends with Ctrl-C\n", time.Now().Format("15:04:05"), v.every)
	if problem != "" {
		text += v.palette.paint(red, problem) + "\n"
	}
	lines := strings.Split(strings.TrimRight(text+"\n"+v.body, "\n"), "\n")
	if room := max(2, v.height()-1); len(lines) > room {
		lines = append(lines[:room-1:room-1], fmt.Sprintf("… %d more lines", len(lines)-room+1))
	}
	begin := ""
	if !v.drawn {
		begin = screenBegin
	}
	v.drawn = true
	if _, err := fmt.Fprintf(v.w, "%s\x1b[H%s\x1b[K\n\x1b[J", begin, strings.Join(lines, "\x1b[K\n")); err != nil {
		return fmt.Errorf("write status: %w", err)
	}
	return nil
}

func (v *screen) end() error {
	if !v.drawn {
		return nil
	}
	_, err := io.WriteString(v.w, screenEnd)
	return err
}
