package apply_test

import (
	"bufio"
	"context"
	"database/sql"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	_ "github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/walstream/apply"
)

// runRole is the main function of the subprocesses that tests start. It returns the exit status.
func runRole(role string, args []string) int {
	var err error
	switch role {
	case "reader":
		err = readerRole(args[0], args[1])
	case "applier":
		err = applierRole(args)
	case "release":
		err = apply.Release(context.Background(), args[0])
	default:
		err = fmt.Errorf("unknown role")
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, role, args, err)
		return 1
	}
	return 0
}

// readerRole repeatedly checks the test database of accounts and transfers until stdin is closed. It fails
// if the total balance changes or the transfer counter decreases. mode selects a variation, such as "mmap"
// or "reopen" (a new connection for each read).
func readerRole(path, mode string) error {
	var ended atomic.Bool
	go func() {
		io.Copy(io.Discard, os.Stdin)
		ended.Store(true)
	}()
	open := func() (*sql.DB, error) {
		db, err := sql.Open("sqlite3", "file:"+path+"?_busy_timeout=2000&_query_only=1")
		if err == nil {
			db.SetMaxOpenConns(1)
			_, err = db.Exec(map[string]string{"mmap": "pragma mmap_size=1000000000"}[mode])
		}
		return db, err
	}
	db, err := open()
	if err != nil {
		return err
	}
	fmt.Println("reading")
	var last int64
	n := 0
	for ; !ended.Load() || n == 0; n++ {
		if mode != "busy" && mode != "linger" {
			time.Sleep(time.Millisecond) // leave CPU time for other processes
		}
		if mode == "reopen" {
			if err := db.Close(); err != nil {
				return err
			}
			if db, err = open(); err != nil {
				return err
			}
		}
		if last, err = readLedger(db, last, n%200 == 0, mode == "linger"); err != nil {
			return fmt.Errorf("read %d: %w", n, err)
		}
	}
	fmt.Println(n, "reads")
	return db.Close()
}

// readLedger checks the test database of accounts in one read transaction, and returns its transfer counter.
// The total balance must be unchanged, and each transfer must have one entry. The counter must not be below the
// value that the caller passes from the previous read. If linger is set, readLedger keeps the transaction open
// for an extra 20 ms.
func readLedger(db *sql.DB, last int64, integrity, linger bool) (int64, error) {
	tx, err := db.Begin()
	if err != nil {
		return last, err
	}
	defer tx.Rollback()
	var seq, again, sum, n, log int64
	if err := tx.QueryRow("select seq from meta").Scan(&seq); err != nil {
		return last, err
	}
	if seq < last {
		return last, fmt.Errorf("went back from %d to %d", last, seq)
	}
	if err := tx.QueryRow("select sum(balance), count(*) from account").Scan(&sum, &n); err != nil {
		return last, err
	}
	if sum != accounts*100 || n != accounts {
		return last, fmt.Errorf("at %d there are %d in %d accounts", seq, sum, n)
	}
	if linger {
		time.Sleep(20 * time.Millisecond)
	}
	if integrity {
		var ok string
		if err := tx.QueryRow("pragma integrity_check").Scan(&ok); err != nil || ok != "ok" {
			return last, fmt.Errorf("integrity_check at %d: %s %w", seq, ok, err)
		}
	}
	if err := tx.QueryRow("select seq, (select count(*) from entry) from meta").Scan(&again, &log); err != nil {
		return last, err
	}
	if again != seq || log != seq {
		return last, fmt.Errorf("a snapshot of %d became %d, with %d entries", seq, again, log)
	}
	return seq, nil
}

// pythonReader is a Python script that repeatedly checks the account balances and the transfer counter
// until stdin is closed.
const pythonReader = `
import sqlite3, sys, threading, time
ended = threading.Event()
threading.Thread(target=lambda: (sys.stdin.read(), ended.set()), daemon=True).start()
db = sqlite3.connect(sys.argv[1], timeout=2, isolation_level=None)
print('reading', sqlite3.sqlite_version, flush=True)
last, n = 0, 0
while n == 0 or not ended.is_set():
    db.execute('begin')
    seq = db.execute('select seq from meta').fetchone()[0]
    total, count = db.execute('select sum(balance), count(*) from account').fetchone()
    entries = db.execute('select count(*) from entry').fetchone()[0]
    if n % 200 == 0:
        ok = db.execute('pragma integrity_check').fetchone()[0]
        assert ok == 'ok', ok
    db.execute('commit')
    assert seq >= last, (last, seq)
    assert total == count*100 and entries == seq, (seq, total, count, entries)
    last, n = seq, n+1
    time.sleep(0.001)
print(n, 'reads')
`

// process is a subprocess started by a test. Closing its stdin asks it to exit.
type process struct {
	name string
	cmd  *exec.Cmd
	in   io.Closer
	out  *bufio.Reader
	err  *strings.Builder
}

// start starts a process and waits for its first line.
func start(t testing.TB, name string, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{name: name, cmd: cmd, err: &strings.Builder{}}
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.in, p.out = in, bufio.NewReader(out)
	cmd.Stderr = p.err
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Process.Kill(); cmd.Wait() })
	if _, err := p.out.ReadString('\n'); err != nil {
		cmd.Wait()
		t.Fatalf("%s did not start: %v: %s", name, err, p.err)
	}
	return p
}

// role starts the test binary as a helper process of the named kind, such as "reader" or "applier".
func role(t testing.TB, name string, args ...string) *process {
	t.Helper()
	return start(t, name+" "+strings.Join(args, " "), roleCommand(name, args...))
}

func roleCommand(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), "APPLY_TEST_ROLE="+name)
	return cmd
}

// stop closes the process's stdin, waits for it to exit, and returns its remaining output.
func (p *process) stop(t testing.TB) string {
	t.Helper()
	p.in.Close()
	rest, _ := io.ReadAll(p.out)
	if err := p.cmd.Wait(); err != nil {
		t.Fatalf("%s: %v: %s%s", p.name, err, rest, p.err)
	}
	return strings.TrimSpace(string(rest))
}
