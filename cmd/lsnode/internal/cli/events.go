package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
)

type eventsCmd struct {
	localFlags
	JSON  bool     `name:"json" help:"Print each event as a line of JSON."`
	Since *int64   `help:"Start after this event ID, or use 0 for the oldest retained event. Default: new events only." placeholder:"ID"`
	Types []string `help:"Show only these event types: ${enum}." enum:"started,stopped,role,primary,member,database,commit,fence,guard,archive,quarantine,repair,hook,token,timing,deploy" placeholder:"TYPE"`
}

// reconnectDelay is the pause before reconnecting to a node that ended a stream.
const reconnectDelay = time.Second

// errOutput indicates that an event could not be printed, which ends the command.
var errOutput = errors.New("print event")

// Run implements "lsnode events". It streams events until it is interrupted, and reconnects if the node
// restarts.
func (c *eventsCmd) Run(a *app) error {
	client, err := c.readClient()
	if err != nil {
		return err
	}
	since := int64(-1)
	if c.Since != nil {
		since = max(0, *c.Since)
	}
	show := func(e events.Event) error {
		if e.ID != 0 {
			since = int64(e.ID)
		}
		if e.Type == events.Gap {
			a.messagef("lsnode: some earlier events are no longer retained\n")
			return nil
		}
		if len(c.Types) > 0 && !slices.Contains(c.Types, string(e.Type)) {
			return nil
		}
		return c.print(a.out, e)
	}
	return a.followStream(&c.localFlags, "events", func(received func()) error {
		return client.Events(a.ctx, since, func(e events.Event) error {
			received()
			return show(e)
		})
	})
}

// followStream keeps a stream from the node open until the command is interrupted. The stream callback handles
// one connection, and must call received() for each event. When the connection ends, followStream reconnects.
//
// It gives up with an error if the node rejects the request or the output cannot be written. It also gives up
// if the very first connection fails before any event arrives, unless the error is io.EOF.
func (a *app) followStream(f *localFlags, what string, stream func(received func()) error) error {
	lost, receivedAny := false, false
	for first := true; ; first = false {
		err := stream(func() { lost, receivedAny = false, true })
		switch _, refused := errors.AsType[*api.Error](err); {
		case a.ctx.Err() != nil:
			return nil
		case errors.Is(err, errOutput), refused, first && !receivedAny && !errors.Is(err, io.EOF):
			return a.request(f, 0, func(context.Context) error { return fmt.Errorf("follow %s: %w", what, err) })
		case !lost:
			lost = true
			a.messagef("lsnode: the node closed the stream (%v); reconnecting\n", err)
		}
		select {
		case <-a.ctx.Done():
			return nil
		case <-time.After(reconnectDelay):
		}
	}
}

// print prints an event on one line.
func (c *eventsCmd) print(w io.Writer, e events.Event) error {
	if c.JSON {
		return outputError(json.NewEncoder(w).Encode(e))
	}
	_, err := fmt.Fprintln(w, describeEvent(e))
	return outputError(err)
}

// outputError wraps [errOutput] around the error of a write, if there is one.
func outputError(err error) error {
	if err != nil {
		return fmt.Errorf("%w: %w", errOutput, err)
	}
	return nil
}

// describeEvent formats an event as one line of text.
func describeEvent(e events.Event) string {
	var what string
	switch e.Type {
	case events.Role:
		what = fmt.Sprintf("%s is %s, was %s (epoch %d)", e.Node, e.Role, e.Was, e.Epoch)
	case events.Primary:
		what = fmt.Sprintf("%s is primary, previously %s (epoch %d)", e.Primary, cmp.Or(e.Was, "unknown"), e.Epoch)
	case events.Member:
		what = fmt.Sprintf("%s: %s", e.Member, e.Change)
	case events.Commit:
		what = fmt.Sprintf("%s is at commit %s", e.Database, decimal(e.TXID))
		if e.Commits > 0 {
			what += fmt.Sprintf(", %d more", e.Commits)
		}
		if names := e.Tables.Names(); len(names) > 0 && e.Tables != events.AnyTable {
			what += " in " + strings.Join(names, ", ")
		}
	case events.Fence:
		what = fmt.Sprintf("%s is %s", e.Database, map[string]string{
			events.ChangeOpened: "writable", events.ChangeClosed: "read-only",
		}[e.Change])
	case events.Timing:
		what = fmt.Sprintf("timing level is %s, was %s", e.State, e.Was)
	case events.Quarantine:
		what = fmt.Sprintf("%s: %d commits are in quarantine", e.Database, e.Commits)
		if e.Change == events.ChangeFailed {
			what = fmt.Sprintf("%s: %d commits could not be quarantined", e.Database, e.Commits)
		}
	default:
		what = strings.Join(nonEmpty(e.Database, e.Change, e.State), " ")
		if e.Was != "" {
			what += ", was " + e.Was
		}
		if e.Pages > 0 {
			what += fmt.Sprintf(", %d pages", e.Pages)
		}
	}
	if e.Reason != "" {
		what = strings.Join(nonEmpty(what, e.Reason), ": ")
	}
	return fmt.Sprintf("%-6d %s  %-10s  %s", e.ID, e.Time.Local().Format("2006-01-02 15:04:05.000"),
		printable(string(e.Type)), printable(what))
}

func nonEmpty(all ...string) []string {
	return slices.DeleteFunc(all, func(s string) bool { return s == "" })
}
