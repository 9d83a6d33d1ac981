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

	"github.com/lsnode/lsnode/internal/core/units"
	"github.com/lsnode/lsnode/node/api"
)

const (
	defaultInterval = time.Second
	minInterval     = 100 * time.Millisecond
)

// interval is the refresh period that the --watch flag sets. The flag may be given with or without a duration.
// Zero means that the flag is absent.
type interval time.Duration

// IsBool makes kong accept the flag without a value.
func (*interval) IsBool() bool { return true }

// Decode implements [kong.MapperValue].
func (i *interval) Decode(ctx *kong.DecodeContext) error {
	if !ctx.Scan.Peek().IsValue() {
		*i = interval(defaultInterval)
		return nil
	}
	text := fmt.Sprint(ctx.Scan.Pop().Value)
	d, err := units.ParseDuration(text)
	if err != nil || d < minInterval {
		return fmt.Errorf("expected an interval of at least %s, such as 2s, but got %q", minInterval, text)
	}
	*i = interval(d)
	return nil
}

// watch polls the node's status with the get callback and shows each result on v, until the command is
// interrupted. It returns an error if the first poll fails or v cannot write. If a later poll fails, watch
// shows the error and keeps polling.
func (a *app) watch(every time.Duration, v view, get func() (api.Status, error)) (err error) {
	defer func() { err = errors.Join(err, v.finish()) }()
	for reached := false; ; {
		st, err := get()
		switch {
		case a.ctx.Err() != nil:
			return nil
		case err == nil:
			reached = true
			err = v.show(st)
		case reached:
			err = v.showUnreachable(err)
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

// view displays the output of "status --watch". It is used by one goroutine only.
type view interface {
	show(st api.Status) error          // displays the latest status
	showUnreachable(cause error) error // reports that the node is currently unreachable
	finish() error
}

// newView returns the display for "status --watch". Text output to a terminal is redrawn in place (screenView).
// Any other output gets each changed status appended (appendView).
func (c *statusCmd) newView(a *app) view {
	if f, ok := a.out.(*os.File); ok && isTerminal(f) && !c.JSON {
		return &screenView{
			w: f, palette: a.palette(f), every: time.Duration(c.Watch),
			height: func() int { _, rows, _ := term.GetSize(int(f.Fd())); return cmp.Or(rows, 24) },
		}
	}
	return &appendView{w: a.out, err: a.err, json: c.JSON}
}

// appendView displays "status --watch" by printing the status again whenever it changes. A change in only the
// replication lag time, the age of the archive's backlog or the proxies' recent requests does not count.
type appendView struct {
	w, err io.Writer
	json   bool
	// last is the JSON of the last status printed, for detecting changes. The durations that change merely
	// because time passes are zeroed in it.
	last []byte
	// outageReported is true if the node is unreachable and a message about this outage has been printed.
	outageReported bool
}

func (v *appendView) show(st api.Status) error {
	v.outageReported = false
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

func (v *appendView) showUnreachable(cause error) error {
	if !v.outageReported {
		fmt.Fprintf(v.err, "lsnode: %s; retrying\n", printableError(cause.Error()))
	}
	v.outageReported = true
	return nil
}

func (v *appendView) finish() error { return nil }

// withoutClocks returns a copy of st with the replication lag time and the age of the archive's backlog zeroed, and
// without the proxies' recent requests. These values change merely because time passes.
func withoutClocks(st api.Status) api.Status {
	st.Proxies = nil
	st.Databases = slices.Clone(st.Databases)
	for i := range st.Databases {
		st.Databases[i].LagMS = 0
	}
	st.Archive.Databases = withoutBacklogAge(st.Archive.Databases)
	st.Archive.Places = slices.Clone(st.Archive.Places)
	for i, p := range st.Archive.Places {
		st.Archive.Places[i].Databases = withoutBacklogAge(p.Databases)
	}
	return st
}

// withoutBacklogAge returns a copy of databases with BacklogSeconds zeroed.
func withoutBacklogAge(databases []api.ArchiveDatabase) []api.ArchiveDatabase {
	databases = slices.Clone(databases)
	for i := range databases {
		databases[i].BacklogSeconds = 0
	}
	return databases
}

// screenView redraws a terminal in place, without flicker. Long lines are clipped at the right edge. Lines
// beyond the bottom of the screen are replaced by "… N more lines".
type screenView struct {
	w       io.Writer
	palette palette
	every   time.Duration
	height  func() int // returns the terminal's height in lines
	body    string     // text of the most recent status
	drawn   bool
}

func (v *screenView) show(st api.Status) error {
	var b strings.Builder
	if err := writeStatus(&b, v.palette, st); err != nil {
		return err
	}
	v.body = headline(v.palette, st) + b.String()
	return v.draw("")
}

func (v *screenView) showUnreachable(cause error) error {
	return v.draw(printableError(cause.Error()) + "; retrying")
}

// screenBegin hides the cursor, disables line wrapping and clears the screen. screenEnd restores wrapping
// and the cursor.
const (
	screenBegin = "\x1b[?25l\x1b[?7l\x1b[2J"
	screenEnd   = "\x1b[?7h\x1b[?25h"
)

func (v *screenView) draw(problem string) error {
	text := fmt.Sprintf("%s, every %s; press Ctrl-C to exit\n", time.Now().Format("15:04:05"), v.every)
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

func (v *screenView) finish() error {
	if !v.drawn {
		return nil
	}
	_, err := io.WriteString(v.w, screenEnd)
	return err
}
