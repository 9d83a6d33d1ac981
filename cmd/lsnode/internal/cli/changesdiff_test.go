//go:build linux

package cli

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// This test asks for a point in time that the archive cannot restore exactly. "lsnode rollback" must warn, or
// fail if --exact is set.
//
// "lsnode changes" must still produce output, and must leave no temporary files when it is stopped early.
func TestCommandsBetweenRestorePoints(t *testing.T) {
	testenv.Extended(t, "starts a node")
	t.Parallel()
	dir := t.TempDir()
	db, data, archive := filepath.Join(dir, "app.db"), filepath.Join(dir, "data"), "file://"+filepath.Join(dir, "archive")
	write := func(sql string) {
		t.Helper()
		if out, err := sqlite(t, db, "PRAGMA busy_timeout=10000;"+sql); err != nil {
			t.Fatal(out, err)
		}
	}
	run := func(wantCode int, wantErr string, args ...string) {
		t.Helper()
		got := call(t, nil, nil, append(args, "--data-dir", data)...)
		if got.code != wantCode || !strings.Contains("\n"+got.err, wantErr) {
			t.Fatalf("%v: exit %d, %s%s; want %d and %q", args, got.code, got.out, got.err, wantCode, wantErr)
		}
	}
	write("CREATE TABLE t(v)")
	startProgram(t, "run", "--name", "n1", "--data-dir", data, "--db", db, "--archive", archive, "--listen", "127.0.0.1:0",
		"--http", "127.0.0.1:0", "--archive-interval", "20m", "--archive-compaction", "1h,2h")
	await(t, "become ready", func(ctx context.Context) (err error) {
		client := new(api.Client)
		if client.Address, err = readAddress(data); err != nil {
			return err
		}
		return client.Ready(ctx)
	})
	run(0, "", "sync", "app", "--archived")
	write("INSERT INTO t VALUES(1)")
	run(0, "", "sync", "app")
	between := time.Now().Format(time.RFC3339Nano)
	write("INSERT INTO t VALUES(2)")
	write("WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c WHERE i < 5000) INSERT INTO t SELECT hex(randomblob(50)) FROM c")
	run(0, "", "sync", "app", "--archived")

	// Stop the command early, once by closing its output pipe and once with SIGINT. The output does not fit
	// into the pipe, so the command is still writing at that moment.
	for _, interrupt := range []bool{false, true} {
		tmp := t.TempDir()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		cmd := exec.CommandContext(ctx, os.Args[0], "changes", "app", "--archive", archive, "--from", between, "--to", "now")
		cmd.Env = append(os.Environ(), asProgram+"=1", "TMPDIR="+tmp)
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err = bufio.NewReader(out).ReadString('\n'); err == nil && interrupt {
			err = cmd.Process.Signal(os.Interrupt)
		} else if err == nil {
			err = out.Close()
		}
		if exit := cmd.Wait(); err != nil || exit == nil || ctx.Err() != nil {
			t.Errorf("interrupt %v: %v, exit %v, %v", interrupt, err, exit, ctx.Err())
		}
		if left, err := os.ReadDir(tmp); err != nil || len(left) > 0 {
			t.Errorf("interrupt %v: left behind: %v, %v", interrupt, left, err)
		}
	}

	run(1, "no restore point for exactly", "rollback", "app", "--yes", "--timestamp", between, "--exact")
	run(0, "\nwarning: the archive has no restore point", "rollback", "app", "--yes", "--timestamp", between)
	run(0, "caches rows in memory, restart it", "rollback", "app", "--yes", "--timestamp", between)
}
