package cli

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
)

// lineLimitWriter cancels a command once it has printed the given number of lines.
type lineLimitWriter struct {
	bytes.Buffer
	lines  int
	cancel context.CancelFunc
}

func (e *lineLimitWriter) Write(b []byte) (int, error) {
	n, err := e.Buffer.Write(b)
	if bytes.Count(e.Bytes(), []byte("\n")) >= e.lines {
		e.cancel()
	}
	return n, err
}

// runEvents runs "lsnode events" until it has printed the given number of lines, and returns the output.
func runEvents(t *testing.T, lines int, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	out := &lineLimitWriter{lines: lines, cancel: cancel}
	a := &app{ctx: ctx, out: out, err: t.Output(), settings: &settings{}}
	if code := a.main(append([]string{"events"}, args...)); code != 0 {
		t.Fatalf("exit status %d", code)
	}
	return out.String()
}

func TestEvents(t *testing.T) {
	t.Parallel()
	n := startNode(t, "t", api.Status{})
	at := time.Date(2026, 5, 6, 7, 8, 9, 0, time.UTC)
	for _, e := range []events.Event{
		{Type: events.Role, Role: "primary", Was: "candidate", Epoch: 4, Reason: "promoted"},
		{Type: events.Commit, Database: "app", TXID: "000000000000000a", Commits: 3},
		{Type: events.Member, Member: "n2\x1b[2J", Change: events.ChangeDead},
		{Type: events.Repair, Change: events.ChangeDamaged, Database: "app", Pages: 2, Reason: "torn"},
		{Type: events.Fence, Change: events.ChangeClosed, Database: "app"},
		{Type: events.Primary, Primary: "n2", Epoch: 5},
		{Type: events.Guard, Change: events.ChangeAlive},
	} {
		e.Time = at
		n.events.Add(e)
	}
	text := runEvents(t, 7, "--data-dir", n.dataDir, "--since", "0")
	stamp := at.Local().Format("2006-01-02 15:04:05.000")
	want := strings.ReplaceAll(`1      AT  role        n1 is primary, was candidate (epoch 4): promoted
2      AT  commit      app is at commit 10, 3 more
3      AT  member      n2?[2J: dead
4      AT  repair      app damaged, 2 pages: torn
5      AT  fence       app is read-only
6      AT  primary     n2 is primary, previously unknown (epoch 5)
7      AT  guard       alive
`, "AT", stamp)
	if text != want {
		t.Errorf("got\n%s\nwant\n%s", text, want)
	}
	text = runEvents(t, 1, "--http", n.address, "--since", "1", "--types", "guard,token,deploy", "--json")
	if want := `{"id":7,"time":"2026-05-06T07:08:09Z","type":"guard","node":"n1","change":"alive"}` + "\n"; text != want {
		t.Errorf("got %swant %s", text, want)
	}
}

func TestEventsNodeUnreachable(t *testing.T) {
	t.Parallel()
	o := call(t, nil, nil, "events", "--http", "127.0.0.1:1")
	if o.code != 1 || !strings.Contains(o.err, "no node is listening there") {
		t.Errorf("%d %s", o.code, o.err)
	}
}
