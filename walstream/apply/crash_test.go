package apply_test

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
)

// crashLog is a minimal transaction log. One file holds all transactions, each prefixed with its length,
// and a second file holds the number received so far.
type crashLog struct {
	txns     []*walstream.Txn
	received *os.File
}

func writeCrashLog(t testing.TB, path string, txns []*walstream.Txn) {
	t.Helper()
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	w := bufio.NewWriter(f)
	for _, txn := range txns {
		b, ok, err := walstream.EncodeOne(txn, 64<<20)
		if err != nil || !ok {
			t.Fatalf("encode %s: %v %v", txn.Post, ok, err)
		}
		w.Write(binary.BigEndian.AppendUint32(nil, uint32(len(b))))
		w.Write(b)
	}
	if err := errors.Join(w.Flush(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

func openCrashLog(path string) (*crashLog, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	l := &crashLog{}
	for len(b) > 4 {
		n := binary.BigEndian.Uint32(b)
		txn, err := walstream.Decode(b[4 : 4+n])
		if err != nil {
			return nil, err
		}
		l.txns = append(l.txns, txn)
		b = b[4+n:]
	}
	l.received, err = os.OpenFile(path+".received", os.O_RDWR|os.O_CREATE, 0o600)
	return l, err
}

func (l *crashLog) end() int {
	var b [8]byte
	if _, err := l.received.ReadAt(b[:], 0); err != nil {
		return 0
	}
	return int(binary.BigEndian.Uint64(b[:]))
}

func (l *crashLog) append(n int) error {
	_, err := l.received.WriteAt(binary.BigEndian.AppendUint64(nil, uint64(n)), 0)
	return err
}

// since yields the received transactions after pos.
func (l *crashLog) since(pos walstream.Position) iter.Seq2[*walstream.Txn, error] {
	return func(yield func(*walstream.Txn, error) bool) {
		for _, txn := range l.txns[:l.end()] {
			if txn.Post.Compare(pos) > 0 && !yield(txn, nil) {
				return
			}
		}
	}
}

// applierRole is a subprocess that acts as a follower, for a test that kills it repeatedly. It works in three
// steps:
//
//  1. Recover: merge the logged transactions after the saved position into one, and apply it.
//  2. Log and apply new transactions until the log holds the number given in args[2].
//  3. Shut down cleanly if that was the test's last transaction. Otherwise wait to be killed.
func applierRole(args []string) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	log, err := openCrashLog(args[1])
	if err != nil {
		return err
	}
	until, err := strconv.Atoi(args[2])
	if err != nil {
		return err
	}
	fmt.Println("begins")
	c, err := tryOpen(args[0], func(c *apply.Config) { c.CheckpointFrames = 60 })
	if err != nil {
		return err
	}
	if err := c.Fence(ctx); err != nil {
		return err
	}
	txn, err := apply.Coalesce(log.since(c.Durable()), 20<<10)
	if err != nil {
		return err
	}
	if txn != nil {
		err = c.Apply(ctx, txn)
	} else {
		c.Settle(c.Durable())
	}
	if err != nil {
		return fmt.Errorf("start %s from %s: %w", c.Start(), c.Durable(), err)
	}
	fmt.Println(c.Start(), log.end())
	ran := make(chan error)
	go func() { ran <- c.Run(ctx) }()
	for n := log.end(); n < until; n++ {
		if err := log.append(n + 1); err != nil {
			return err
		}
		if err := c.Apply(ctx, log.txns[n]); err != nil {
			return err
		}
	}
	if until < len(log.txns) {
		io.Copy(io.Discard, os.Stdin)
	}
	cancel()
	<-ran
	return errors.Join(c.Close(context.Background()), c.db.Close())
}

// A follower is killed repeatedly at random moments while other processes read. The replica must stay
// consistent and read-only, readers must never see older data, and the final content must match the source.
func TestKilledApplier(t *testing.T) {
	rng := seeded(t)
	kills, steps := 12, 2400
	if long() {
		kills, steps = 200, 100000
	} else if testenv.Quick() {
		kills, steps = 3, 600
	}
	s, first := newSource(t, 1024, ledgerTables...)
	path := create(t, t.TempDir(), first)
	var txns []*walstream.Txn
	for range steps {
		txns = append(txns, s.step(t, transfer(rng)))
	}
	name := filepath.Join(t.TempDir(), "log")
	writeCrashLog(t, name, txns)
	log, err := openCrashLog(name)
	if err != nil {
		t.Fatal(err)
	}
	defer log.received.Close()
	readers := []*process{role(t, "reader", path, "keep")}
	for i := range kills {
		from, until := log.end(), (i+1)*steps/kills
		p := role(t, "applier", path, name, strconv.Itoa(until))
		if rng.IntN(4) == 0 { // kill the applier during or shortly after its startup
			time.Sleep(time.Duration(rng.IntN(5000)) * time.Microsecond)
		} else { // kill the applier while it applies transactions
			at := from + 1 + rng.IntN(until-from-1)
			testenv.Eventually(t, fmt.Sprintf("the applier is at transaction %d", at), func() bool { return log.end() >= at })
		}
		p.cmd.Process.Kill()
		rest, _ := io.ReadAll(p.out)
		if err := p.cmd.Wait(); err == nil || p.err.Len() > 0 {
			t.Fatalf("applier before kill %d: %v %s%s", i, err, rest, p.err)
		}
		if out, err := tryShell(path, "insert into meta values(1)"); err == nil || !strings.Contains(out, "readonly") {
			t.Fatalf("a write on the copy of a dead follower: %v %s", err, out)
		}
		if i%5 == 4 { // close all readers, so that no connection keeps the wal-index alive and SQLite must rebuild it
			for _, r := range readers {
				r.stop(t)
			}
			readers = nil
			if got := shell(t, path, "pragma integrity_check"); got != "ok" {
				t.Fatal(got)
			}
		} else if i%5 == 0 {
			readers = append(readers, role(t, "reader", path, "keep"), role(t, "reader", path, "mmap"))
		}
	}
	role(t, "applier", path, name, strconv.Itoa(steps)).stop(t)
	for _, r := range readers {
		r.stop(t)
	}
	assertSameRows(t, s, path, "select * from entry", "select * from account", "select * from meta")
	c := open(t, path, nil)
	if c.Start() != apply.StartClean || c.Applied() != s.pos {
		t.Fatalf("start %s at %s, want %s", c.Start(), c.Applied(), s.pos)
	}
}
