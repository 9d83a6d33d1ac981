package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/oracle"
)

const (
	name   = testcluster.DatabaseName
	notice = 4 * time.Second  // for a running node to react: two seconds to look, one of stillness
	bound  = 25 * time.Second // for the cluster to take writes again
	agree  = 8 * time.Second  // for the copies to have the same rows
	batch  = 20               // rows of one kind
	alarm  = "ALARM"
	schema = "PRAGMA journal_mode=WAL; CREATE TABLE IF NOT EXISTS note(id UNIQUE, pad);" +
		"CREATE TABLE IF NOT EXISTS cold(id);"
)

// The oracle: a row's name tells its kind. Confirmed by a sync are still (on a page that no commit
// writes), early (in the backup) and late; after is written in the end. No commit made the last two.
var kinds = []string{"still", "early", "late", "after", "unconfirmed", "foreign", "wrong"}

// insert returns the statement that commits the rows of a kind, over several pages.
func insert(kind string) string {
	return fmt.Sprintf("INSERT OR IGNORE INTO note SELECT '%s-'||value, zeroblob(900) FROM generate_series(1, %d);",
		kind, batch)
}

// trial is one cell with one program.
type trial struct {
	cell
	*testcluster.Cluster
	first, node *testcluster.Node // the primary before the fault; whose file it hits
}

// try runs a cell and says how it ended. An error means that the situation could not be made.
func try(ctx context.Context, c cell, program, dir string) (saw string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	o := testcluster.Options{Binary: program, Dir: dir}
	if c.where == "sole" { // only its archive shows what it has captured
		o.Size, o.Args = 1, []string{"--archive", "file://" + dir + "/archive"}
	}
	t := trial{cell: c}
	if t.Cluster, err = testcluster.New(o); err != nil {
		return "", errors.Join(err, ctx.Err())
	}
	defer func() { err = errors.Join(err, ctx.Err(), t.Close()) }()
	if err := t.prepare(ctx); err != nil {
		return "", err
	}
	if err := t.strike(ctx); err != nil {
		return "", err
	}
	saw = t.observe(ctx)
	return saw, os.WriteFile(filepath.Join(dir, "outcome"), []byte(saw+"\n"), 0o644)
}

// prepare starts the cluster, has rows confirmed, and makes the files that faults put in place. older.db
// is made by .backup, earlier.db by cp; fork.db is that with commits on top, and so higher counters.
func (t *trial) prepare(ctx context.Context) (err error) {
	do := func(path string, statements ...string) {
		if err == nil {
			_, err = sqlite(ctx, path, statements...)
		}
	}
	do(t.Nodes[0].DB(name), schema, "INSERT INTO cold VALUES('still-1')", "PRAGMA wal_checkpoint(TRUNCATE)")
	if err = errors.Join(err, t.Start(ctx)); err != nil {
		return err
	}
	if t.first, err = t.WaitPrimary(ctx); err != nil {
		return err
	}
	if t.node = t.first; t.where == "follower" {
		t.node = t.Nodes[(slices.Index(t.Nodes, t.first)+1)%3]
	}
	db, truncate := t.first.DB(name), "PRAGMA wal_checkpoint(TRUNCATE)"
	do(db, insert("early"), ".backup "+t.Dir+"/older.db")
	for _, to := range []string{"/earlier.db", "/fork.db"} {
		if err == nil {
			err = exec.CommandContext(ctx, "sh", "-c", `cp "$0-wal" "$1-wal" && cp "$0" "$1"`, db, t.Dir+to).Run()
		}
		do(t.Dir+to, truncate)
	}
	do(db, insert("late"))
	do(t.Dir+"/fork.db", fmt.Sprintf("INSERT INTO cold SELECT 'foreign-'||value FROM generate_series(1, %d)", batch),
		"CREATE TABLE a(b); CREATE TABLE c(d); CREATE TABLE e(f)", truncate)
	do(t.Dir+"/other.db", schema, insert("foreign"), truncate)
	if err = errors.Join(err, t.sync(ctx, t.first)); err == nil {
		_, err = t.WaitEqual(ctx, name)
	}
	return err
}

// strike ends what the cell wants ended, does the fault, and starts that again.
func (t *trial) strike(ctx context.Context) error {
	before, err := t.node.Status(ctx)
	var down []*testcluster.Node
	for _, n := range t.Nodes { // the primary last: it has nobody to hand over to
		if n != t.node && strings.HasPrefix(t.when, "all-") {
			down = append(down, n)
		}
	}
	if t.when != "running" {
		down = append(down, t.node)
	}
	if t.when == "all-killed" { // or its lease runs out, and it closes the file
		slices.Reverse(down)
	}
	for _, n := range down {
		if strings.HasSuffix(t.when, "killed") {
			n.Crash()
		} else {
			err = errors.Join(err, n.Terminate(bound))
		}
	}
	if err == nil && len(down) == 1 && t.where == "primary" {
		_, err = t.WaitPrimary(ctx)
	}
	if err != nil {
		return err
	}
	sh := exec.CommandContext(ctx, "sh", "-c", prelude+t.script)
	sh.Dir, sh.Env = t.Dir, append(os.Environ(), "DB="+t.node.DB(name), "WHEN="+t.when, "LSNODE="+t.Binary,
		"UNCONFIRMED="+insert("unconfirmed"))
	if out, err := sh.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", t.script, err, out)
	}
	if len(down) > 1 { // it is to be elected again, if its file allows that
		t.node.Args = append(t.node.Args, "--priority", "10")
	}
	for _, n := range down {
		err = errors.Join(err, t.StartNode(n))
	}
	if down == nil { // hands off the file until the node has reacted, if it does
		within(ctx, notice, func(ctx context.Context) bool {
			s, err := t.node.Status(ctx)
			return err == nil && s.Database(name).State != before.Database(name).State
		})
	}
	return err
}

// observe waits for a confirmed write and for equal copies, and says what there is then.
func (t *trial) observe(ctx context.Context) string {
	var primary *testcluster.Node
	writable := within(ctx, bound, func(ctx context.Context) bool {
		if primary = t.node; t.where == "sole" { // its application makes a file if there is none
			if s, err := primary.Status(ctx); err != nil || s.Role != "primary" && fileIsThere(primary) {
				return false
			}
		} else if t.WaitSettled(ctx) != nil {
			return false
		} else if primary, _ = t.PrimaryNow(ctx); primary == nil {
			return false
		}
		_, err := sqlite(ctx, primary.DB(name), schema, insert("after"))
		return err == nil && t.sync(ctx, primary) == nil
	})
	said := []string{"no writes"}
	if writable {
		said[0] = map[bool]string{true: "same primary", false: "new primary"}[primary == t.first]
	}
	var copies []rows
	equal := func(context.Context) bool {
		copies = t.copies(ctx)
		return !slices.ContainsFunc(copies, func(r rows) bool { return r.String() != copies[0].String() })
	}
	if !within(ctx, agree, equal) && writable && t.where != "sole" {
		primary.Run(ctx, "verify", "--deep", "--timeout", "10s") //nolint:errcheck // the copies tell
		said = append(said, "verify --deep needed")
		within(ctx, bound, equal)
	}
	return strings.Join(append(said, t.judge(ctx, writable, copies)...), "; ")
}

func fileIsThere(n *testcluster.Node) bool {
	_, err := os.Stat(n.DB(name))
	return err == nil
}

// judge describes the copies, the first of which was hit, and the quarantine, and compares with the oracle.
func (t *trial) judge(ctx context.Context, writable bool, copies []rows) (said []string) {
	flag := func(is bool, what string) {
		if is && !slices.Contains(said, what) {
			said = append(said, what)
		}
	}
	kept, sole := rows{}, t.where == "sole"
	for _, r := range copies {
		flag(true, "rows: "+r.String())
	}
	for _, n := range t.Nodes {
		paths, err := oracle.Quarantined(n.DataDir)
		flag(err != nil, alarm+" QUARANTINE UNREADABLE")
		for _, path := range paths {
			r := read(ctx, path)
			kept["unconfirmed"] += r["unconfirmed"]
			flag(true, "quarantine: "+r.String())
		}
	}
	aside, err := filepath.Glob(t.node.DB(name) + ".replaced-*")
	flag(err == nil && aside != nil, "set aside")
	s, err := t.node.Status(ctx)
	flag(err != nil || s.Database(name).Error != "", "status has an error")
	flag(!writable && !(sole && t.name == "no-database"), alarm+" STUCK")
	for i, r := range copies {
		if !sole || !t.wipes {
			flag(r["early"] < batch || r["late"] < batch || r["still"]+r["wrong"] < 1, alarm+" LOST")
			flag(r["foreign"]+r["wrong"] > 0 && (i > 0 || !sole), alarm+" FOREIGN")
		}
		flag(writable && r["after"] < batch, alarm+" LOST")
		flag(r["corrupt"] > 0 && !sole, alarm+" CORRUPT")
		flag(writable && r.String() != copies[0].String() && !(sole && t.name == "page"), alarm+" UNEQUAL")
		flag(strings.Contains(t.name, "commits") && r["unconfirmed"]+kept["unconfirmed"] < batch, alarm+" GONE")
	}
	return said
}

// copies reads the file that was hit, and then the other nodes', or what a single voter's archive restores.
func (t *trial) copies(ctx context.Context) []rows {
	all := []rows{read(ctx, t.node.DB(name))}
	for _, n := range t.Nodes {
		if n != t.node {
			all = append(all, read(ctx, n.DB(name)))
		}
	}
	if t.where == "sole" {
		out := filepath.Join(t.Dir, fmt.Sprint("restored-", time.Now().UnixNano()))
		t.node.Exec(ctx, "restore", t.Args[1]+"/"+name, "-o", out) //nolint:errcheck // then it is unreadable
		all = append(all, read(ctx, out))
	}
	return all
}

// sync has everything confirmed that is committed on a node.
func (t *trial) sync(ctx context.Context, n *testcluster.Node) error {
	_, err := n.Run(ctx, "sync", name, "--timeout", "10s", fmt.Sprint("--archived=", t.where == "sole"))
	return err
}

// rows counts a database's rows by kind.
type rows map[string]int

// read returns the rows at a path; nil if SQLite can't read them.
func read(ctx context.Context, path string) rows {
	out, err := sqlite(ctx, "file:"+path+"?mode=ro", "SELECT id FROM cold UNION ALL SELECT id FROM note NOT INDEXED",
		"SELECT 'corrupt' FROM pragma_integrity_check WHERE integrity_check != 'ok' LIMIT 1")
	if err != nil {
		return nil
	}
	r := rows{}
	for _, id := range strings.Fields(out) {
		kind, _, _ := strings.Cut(id, "-")
		r[kind]++
	}
	return r
}

// String names the kinds that are there, with a count if only some rows are.
func (r rows) String() string {
	if r == nil {
		return "unreadable"
	}
	var all []string
	for _, kind := range slices.Concat(kinds, []string{"corrupt"}) {
		if n := r[kind]; n == batch || n == 1 && (kind == "still" || kind == "wrong" || kind == "corrupt") {
			all = append(all, kind)
		} else if n > 0 {
			all = append(all, fmt.Sprint(kind, ":", n))
		}
	}
	return strings.Join(all, " ")
}

// sqlite runs statements in a process of its own, which leaves the WAL as it is when it ends.
func sqlite(ctx context.Context, path string, statements ...string) (string, error) {
	args := []string{"-bail", "-cmd", ".timeout 3000", "-cmd", ".dbconfig no_ckpt_on_close on", path}
	out, err := exec.CommandContext(ctx, "sqlite3", append(args, statements...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("sqlite3 %s: %w: %s", path, err, out)
	}
	return string(out), nil
}

// within tells whether a condition comes to hold in time.
func within(ctx context.Context, limit time.Duration, holds func(context.Context) bool) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !holds(ctx) {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(200 * time.Millisecond):
		}
	}
	return true
}
