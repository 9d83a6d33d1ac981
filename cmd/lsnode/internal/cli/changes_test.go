package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

func TestDescribeChange(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ kind, data, want string }{
		{"change", `{"before":{"id":7,"status":"open","n":null},"after":{"id":7,"status":"paid\u001b[2J","n":1},"op":"u","key":{"id":7},"source":{"table":"orders"}}`, `orders 7: status open → paid?[2J, n NULL → 1`},
		{"change", `{"before":null,"after":{"a":1,"b":"x"},"op":"c","key":{"a":1,"b":"x"},"source":{"table":"pairs"}}`, `pairs 1/x added: a=1, b=x`},
		{"change", `{"before":{"v":"` + strings.Repeat("é", 100) + `"},"after":null,"op":"d","key":{"rowid":3},"source":{"table":"loose"}}`, `loose 3 deleted: v=` + strings.Repeat("é", 60) + "…"},
		{"schema", `{"source":{"table":"t"},"ddl":"CREATE TABLE t(x)","tableChanges":[{"type":"CREATE","id":"t"}]}`, "CREATE TABLE t: CREATE TABLE t(x)"},
		{"begin", `{"reason":"it was asked for"}`, "all rows follow: it was asked for"},
		{"transaction", `{}`, ""},
	} {
		if got := describeChange(tt.kind, []byte(tt.data)); strings.ReplaceAll(got, "\\x1b", "?") != tt.want && got != tt.want {
			t.Errorf("%s %s:\n%s\nwant\n%s", tt.kind, tt.data, got, tt.want)
		}
	}
}

// "lsnode changes" streams a database's row changes from a node that was started with --changes. With --to, it
// instead lists the rows that changed between two points in time, using only the archive.
func TestChangedRows(t *testing.T) {
	t.Parallel()
	h := host{dir: t.TempDir()}
	if err := os.MkdirAll(filepath.Join(h.dir, "srv"), 0o755); err != nil {
		t.Fatal(err)
	}
	db := h.mapPaths("/srv/app/app.db")
	write := func(sql string) {
		t.Helper()
		if out, err := sqlite(t, db, "PRAGMA busy_timeout=10000;"+sql); err != nil {
			t.Fatal(out, err)
		}
	}
	write("CREATE TABLE orders(id INTEGER PRIMARY KEY, status); CREATE TABLE notes(v); INSERT INTO orders VALUES(7,'open'),(8,'open')")
	startProgram(t, shellWords(h.mapPaths("run --name n1 --data-dir /var/lib/lsnode --db app=/srv/app/app.db --archive file:///mnt/backup/lsnode --changes app"+
		" --listen 127.0.0.1:0 --http 127.0.0.1:0"))...)
	client := new(api.Client)
	await(t, "become ready", func(ctx context.Context) (err error) {
		if client.Address, err = readAddress(h.mapPaths("/var/lib/lsnode")); err != nil {
			return err
		}
		return client.Ready(ctx)
	})
	run := func(line string, want ...string) {
		t.Helper()
		await(t, line, func(context.Context) error {
			out, err := h.run(t, block{lines: []string{line}})
			if err != nil {
				return err
			}
			for _, part := range want {
				if !strings.Contains(out, part) {
					return fmt.Errorf("no %q in\n%s", part, out)
				}
			}
			return nil
		})
	}
	run("lsnode sync app --data-dir /var/lib/lsnode --archived")
	st, err := client.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	before := st.Databases[0].Bookmark
	run("date +%s.%N > before; sleep 0.01")
	write("BEGIN; UPDATE orders SET status='paid' WHERE id=7; INSERT INTO notes VALUES('hi'); DELETE FROM orders WHERE id=8; COMMIT")
	run("lsnode sync app --data-dir /var/lib/lsnode --archived")
	expectStream(t, h, "changes app --data-dir /var/lib/lsnode --table orders --from "+before, "orders 8 deleted: id=8, status=open", "orders 7: status open → paid")
	expectStream(t, h, "changes app --data-dir /var/lib/lsnode --from start --json", `"type":"begin"`, `"type":"schema"`, `"after":{"v":"hi"},"op":"r","key":{"rowid":1}`, `"type":"complete"`)
	run(`lsnode changes app --archive file:///mnt/backup/lsnode --from "$(date -u -d @$(cat before) +%Y-%m-%dT%H:%M:%S.%NZ)" --to now 2>&1`,
		"orders 7: status open → paid", "orders 8 deleted: id=8, status=open", "notes 1 added: v=hi")
	run(`lsnode changes app --archive file:///mnt/backup/lsnode --from "$(date -u -d @$(cat before) +%Y-%m-%dT%H:%M:%S.%NZ)" --to now --table odrers 2>&1`,
		`warning: neither state has an ordinary table "odrers"`)
	expectStream(t, h, "changes app --data-dir /var/lib/lsnode --table odrers", `warning: database app has no ordinary table "odrers"`)

	// Check that unregistering a database ends its change stream. Opening the stream requires the cluster
	// token.
	client.Token, err = api.ReadToken(filepath.Join(h.mapPaths("/var/lib/lsnode"), api.TokenFile))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	begun, ended := make(chan struct{}, 1), make(chan error, 1)
	go func() {
		ended <- client.Changes(ctx, "app", "", nil, func(api.Change) error {
			select {
			case begun <- struct{}{}:
			default:
			}
			return nil
		})
	}()
	select {
	case <-begun:
	case err := <-ended:
		t.Fatal(err)
	}
	run("lsnode unregister app --data-dir /var/lib/lsnode")
	if err := <-ended; err == nil || !strings.Contains(err.Error(), "it was unregistered") {
		t.Errorf("the stream of a database that was taken out: %v", err)
	}
}

// expectStream runs a streaming command and kills it once it has printed the expected strings, in order.
// The test fails if any of them is missing.
func expectStream(t *testing.T, h host, line string, want ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0], shellWords(h.mapPaths(line))...)
	cmd.Env = append(os.Environ(), asProgram+"=1")
	out, err := cmd.StdoutPipe()
	if cmd.Stderr = cmd.Stdout; err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	var printed strings.Builder
	for lines := bufio.NewScanner(out); len(want) > 0 && lines.Scan(); {
		printed.WriteString(lines.Text() + "\n")
		if strings.Contains(lines.Text(), want[0]) {
			want = want[1:]
		}
	}
	cancel()
	_ = cmd.Wait() // cancel killed the process, so an error is expected
	if len(want) > 0 {
		t.Errorf("%s: no %q in\n%s", line, want, printed.String())
	}
}

// Once followStream has received an event, it knows that the node is reachable, and must reconnect after a
// connection reset. If the first connection is reset before any event, followStream must return the error
// instead.
func TestFollowConnectsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		a := &app{ctx: ctx, err: io.Discard, settings: new(settings)}
		reset, streams := errors.New("connection reset"), 0
		err := a.followStream(new(localFlags), "events", func(heard func()) error {
			if streams++; streams == 3 {
				interrupt()
			}
			heard()
			return reset
		})
		if err != nil || streams != 3 {
			t.Errorf("%d streams, %v", streams, err)
		}
		a.ctx = t.Context()
		if err := a.followStream(new(localFlags), "events", func(func()) error { return reset }); !errors.Is(err, reset) {
			t.Errorf("a node that can't be reached: %v", err)
		}
	})
}
