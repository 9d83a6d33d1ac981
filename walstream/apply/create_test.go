package apply_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/apply"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// names returns the entries of dir, separated by spaces.
func names(t testing.TB, dir string) string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var s []string
	for _, e := range entries {
		s = append(s, e.Name())
	}
	return strings.Join(s, " ")
}

func TestCreate(t *testing.T) {
	s, first := newSource(t, 4096, "create table t(k integer primary key, v)", "insert into t values(1,'one')")
	_ = s
	dir := t.TempDir()
	path := filepath.Join(dir, "copy.db")
	table := pagesum.New(4096)
	err := apply.Create(t.Context(), path, &first.Header, first.Pages, apply.CreateOptions{
		FileMode: 0o660, FileGroup: os.Getgid(), Table: table,
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := names(t, dir); got != "copy.db" {
		t.Fatalf("left: %s", got)
	}
	if table.Current() != first.Post || table.Checksum() != first.Post.Checksum {
		t.Fatalf("table at %s with %s, want %s", table.Current(), table.Checksum(), first.Post)
	}
	st, err := os.Stat(path)
	if err != nil || st.Mode().Perm() != 0o660 {
		t.Fatalf("mode %s, %v", st.Mode(), err)
	}
	if got := shell(t, path, "pragma integrity_check; select * from t"); got != "ok\n1|one" {
		t.Fatal(got)
	}
	if got, err := tryShell(path, "insert into t values(2,2)"); err == nil || !strings.Contains(got, readonly) {
		t.Fatalf("a new copy can be written to: %v %s", err, got)
	}
}

// A newly created replica must count as cleanly shut down. Otherwise it would need a full check for damage,
// which would delay writers if its node were promoted to primary.
func TestCreatedInThisBoot(t *testing.T) {
	_, first := newSource(t, 4096, "create table t(k)")
	c, err := tryOpen(create(t, t.TempDir(), first), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close(t)
	if c.Start() != apply.StartClean || c.Doubt() == apply.DoubtAll {
		t.Errorf("start %v, in doubt %v", c.Start(), c.Doubt())
	}
}

// A failed Create leaves no files behind and does not touch existing ones.
func TestCreateRefuses(t *testing.T) {
	_, first := newSource(t, 4096, "create table t(k)")
	dir := t.TempDir()
	path := filepath.Join(dir, "copy.db")
	with := func(change func(*walstream.Txn)) *walstream.Txn {
		txn := *first
		change(&txn)
		return &txn
	}
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	broken := errors.New("broken")
	for name, tt := range map[string]struct {
		ctx  context.Context
		txn  *walstream.Txn
		file string
		want error
	}{
		"file":      {t.Context(), first, path, apply.ErrExists},
		"wal":       {t.Context(), first, path + "-wal", apply.ErrExists},
		"journal":   {t.Context(), first, path + "-journal", apply.ErrExists},
		"checksum":  {t.Context(), with(func(t *walstream.Txn) { t.Post.Checksum ^= 4 }), "", apply.ErrChecksum},
		"page size": {t.Context(), with(func(t *walstream.Txn) { t.PageSize = 1000 }), "", apply.ErrMalformed},
		"no pages":  {t.Context(), with(func(t *walstream.Txn) { t.PageCount = 0 }), "", apply.ErrMalformed},
		"too short": {t.Context(), with(func(t *walstream.Txn) { t.PageCount = 1 }), "", apply.ErrMalformed},
		"cancelled": {cancelled, first, "", context.Canceled},
		"not walked": {t.Context(), with(func(t *walstream.Txn) {
			t.Pages = func(y func(walstream.Page, error) bool) { y(walstream.Page{}, broken) }
		}), "", broken},
	} {
		if tt.file != "" {
			if err := os.WriteFile(tt.file, []byte("precious"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		err := apply.Create(tt.ctx, path, &tt.txn.Header, tt.txn.Pages, apply.CreateOptions{})
		if !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", name, err, tt.want)
		}
		if tt.file != "" {
			if b, err := os.ReadFile(tt.file); err != nil || string(b) != "precious" {
				t.Errorf("%s: %q %v", name, b, err)
			}
			os.Remove(tt.file)
		}
		if left := names(t, dir); left != "" {
			t.Errorf("%s left %s", name, left)
		}
	}
}

// Create replaces the empty file left by a client that opened the path too early.
func TestCreateReplacesEmptyFile(t *testing.T) {
	_, first := newSource(t, 4096, "create table t(k integer primary key, v)", "insert into t values(1,'one')")
	path := filepath.Join(t.TempDir(), "copy.db")
	early, err := sql.Open("sqlite3", "file:"+path)
	if err != nil {
		t.Fatal(err)
	}
	defer early.Close()
	conn, err := early.Conn(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	run := func(query string) error {
		_, err := conn.ExecContext(t.Context(), query)
		return err
	}
	if err := errors.Join(run("pragma cache_size"), run("begin exclusive")); err != nil {
		t.Fatal(err)
	}
	if st, err := os.Stat(path); err != nil || st.Size() != 0 {
		t.Fatalf("the client has made %v, %v", st, err)
	}
	create := func() error {
		return apply.Create(t.Context(), path, &first.Header, first.Pages, apply.CreateOptions{})
	}
	if err := create(); !errors.Is(err, apply.ErrExists) {
		t.Fatalf("over an empty file in which a transaction has begun: %v", err)
	}
	if err := run("rollback"); err != nil {
		t.Fatal(err)
	}
	if err := create(); err != nil {
		t.Fatal(err)
	}
	if err := run("create table mine(a)"); err == nil || !strings.Contains(err.Error(), readonly) {
		t.Errorf("the early client wrote to a file that nobody else can see: %v", err)
	}
	if got := names(t, filepath.Dir(path)); strings.Contains(got, "new") || !strings.Contains(got, "copy.db") {
		t.Errorf("left: %s", got)
	}
	if got := shell(t, path, "pragma integrity_check; select * from t"); got != "ok\n1|one" {
		t.Error(got)
	}
	if err := create(); !errors.Is(err, apply.ErrExists) {
		t.Errorf("over a copy: %v", err)
	}
}

func TestCreateHoles(t *testing.T) {
	one := bytes.Repeat([]byte{7}, 512)
	copy(one, "SQLite format 3\x00\x02\x00\x02\x02")
	table := pagesum.New(512)
	sum := walstream.ChecksumFlag
	for no := uint32(1); no <= 9; no++ {
		data := make([]byte, 512)
		if no == 1 || no == 4 {
			data = one
		}
		sum = sum.XOR(pagesum.Page(no, data))
	}
	h := walstream.Header{Kind: walstream.KindPages, PageSize: 512, PageCount: 9, Post: walstream.Position{Epoch: 1, TXID: 1, Checksum: sum}}
	path := filepath.Join(t.TempDir(), "copy.db")
	err := apply.Create(t.Context(), path, &h, pagesOf(map[uint32][]byte{1: one, 4: one}), apply.CreateOptions{Table: table})
	if err != nil {
		t.Fatal(err)
	}
	b, err := os.ReadFile(path)
	if err != nil || len(b) != 9*512 || !bytes.Equal(b[3*512:4*512], one) || !bytes.Equal(b[8*512:], make([]byte, 512)) {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	if table.PageCount() != 9 || table.Checksum() != sum {
		t.Fatalf("%d pages, %s", table.PageCount(), table.Checksum())
	}
}

// CreateWith verifies the content like Create, and installs the file only if its checksum matches.
func TestCreateWith(t *testing.T) {
	_, first := newSource(t, 4096, "create table t(k integer primary key, v)", "insert into t values(1,'one')")
	dir := t.TempDir()
	path := filepath.Join(dir, "copy.db")
	fill := func(change func(*pagesum.Table)) func(io.WriterAt) (*walstream.Header, *pagesum.Table, error) {
		return func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error) {
			table := pagesum.New(4096)
			for p, err := range first.Pages {
				if err != nil {
					return nil, nil, err
				}
				data := bytes.Clone(p.Data)
				if table.Set(p.No, pagesum.Page(p.No, data)); p.No == 1 {
					sqlitefile.SetMark(data, sqlitefile.MarkFenced)
				}
				if _, err := w.WriteAt(data, int64(p.No-1)*4096); err != nil {
					return nil, nil, err
				}
			}
			change(table)
			return &first.Header, table, nil
		}
	}
	err := apply.CreateWith(t.Context(), path, apply.CreateOptions{}, fill(func(t *pagesum.Table) { t.Set(2, 1) }))
	if !errors.Is(err, apply.ErrChecksum) || names(t, dir) != "" {
		t.Errorf("another content: %v, left %s", err, names(t, dir))
	}
	broken := errors.New("broken")
	err = apply.CreateWith(t.Context(), path, apply.CreateOptions{}, func(io.WriterAt) (*walstream.Header, *pagesum.Table, error) { return nil, nil, broken })
	if !errors.Is(err, broken) || names(t, dir) != "" {
		t.Errorf("it can't be filled: %v, left %s", err, names(t, dir))
	}
	if err := apply.CreateWith(t.Context(), path, apply.CreateOptions{}, fill(func(*pagesum.Table) {})); err != nil {
		t.Fatal(err)
	}
	if got := shell(t, path, "pragma integrity_check; select * from t"); got != "ok\n1|one" {
		t.Fatal(got)
	}
	if got, err := tryShell(path, "insert into t values(2,2)"); err == nil || !strings.Contains(got, readonly) {
		t.Fatalf("a new copy can be written to: %v %s", err, got)
	}
}

// With CreateOptions.From, an existing file becomes the replica. It stays in place if creation fails.
func TestCreateFrom(t *testing.T) {
	_, first := newSource(t, 4096, "create table t(k integer primary key, v)", "insert into t values(1,'one')")
	from := filepath.Join(t.TempDir(), "from")
	f, err := os.Create(from)
	if err != nil {
		t.Fatal(err)
	}
	sums := pagesum.New(4096)
	for p, err := range first.Pages {
		if _, werr := f.WriteAt(p.Data, int64(p.No-1)*4096); err != nil || werr != nil {
			t.Fatal(err, werr)
		}
		sums.Set(p.No, pagesum.Page(p.No, p.Data))
	}
	if _, err := f.WriteAt([]byte("rest"), int64(first.PageCount)*4096); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	create := func(path string, table *pagesum.Table) error {
		return apply.CreateWith(t.Context(), path, apply.CreateOptions{From: from}, func(w io.WriterAt) (*walstream.Header, *pagesum.Table, error) {
			return &first.Header, table, sqlitefile.WriteMark(w, sqlitefile.MarkFenced)
		})
	}
	path := filepath.Join(t.TempDir(), "copy.db")
	if err := create(path, pagesum.New(4096)); !errors.Is(err, apply.ErrChecksum) {
		t.Errorf("with the sums of nothing: %v", err)
	}
	if err := create(filepath.Join(smallDisk(t, "1m"), "copy.db"), sums.Clone()); !errors.Is(err, unix.EXDEV) {
		t.Errorf("onto another file system: %v", err)
	}
	if err := create(path, sums); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(from); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the file is still where it was: %v", err)
	}
	if got := shell(t, path, "pragma integrity_check; select * from t"); got != "ok\n1|one" {
		t.Error(got)
	}
	if got, err := tryShell(path, "insert into t values(2,2)"); err == nil || !strings.Contains(got, readonly) {
		t.Errorf("a new copy can be written to: %v %s", err, got)
	}
}

func TestRemoveLeftovers(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{".lsnode-new-copy.db-123", ".lsnode-new-copy.db-2.db-123", "copy.db", ".other"} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{filepath.Join(dir, "copy.db"), filepath.Join(dir, "no", "copy.db")} {
		if err := apply.RemoveLeftovers(path); err != nil {
			t.Fatal(err)
		}
	}
	if got := names(t, dir); got != ".lsnode-new-copy.db-2.db-123 .other copy.db" {
		t.Fatal(got)
	}
}

// smallDisk mounts a tmpfs of the given size, or skips the test if it lacks the privilege.
func smallDisk(t testing.TB, size string) string {
	t.Helper()
	dir := t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		testenv.Missing(t, testenv.Root, "mount a small file system: %v", err)
	}
	t.Cleanup(func() { unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

// fillDisk fills the file system at dir until only leave bytes are free. It returns a function that frees
// the space again.
func fillDisk(t testing.TB, dir string, leave int64) (free func()) {
	t.Helper()
	name := filepath.Join(dir, "ballast")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		t.Fatal(err)
	}
	if n := int64(st.Bavail)*st.Bsize - leave; n > 0 {
		if err := unix.Fallocate(int(f.Fd()), 0, 0, n); err != nil {
			t.Fatal(err)
		}
	}
	return func() { os.Remove(name) }
}

// On a full disk Apply fails, readers see no partial transaction, and applying resumes once there is space.
// The test covers failures in both the WAL and the wal-index.
func TestFullDisk(t *testing.T) {
	testenv.Extended(t, "is slow")
	dir := smallDisk(t, "8m")
	s, first := newSource(t, 512, "create table t(k integer primary key, v)")
	c := open(t, create(t, dir, first), nil)
	var kinds [2]int
	for i := 0; c.Stats().Frames < 4200; i++ {
		sql, leave := "insert into t values(null, hex(randomblob(100)))", int64(8192)
		near := c.Stats().Frames > 4040 && c.Stats().Frames < 4070
		if i == 100 {
			sql, leave = bigInsert, 65536 // the disk fills up partway through this transaction's frames
		} else if c.Stats().Frames < 3900 {
			sql = "insert into t select null, hex(randomblob(100)) from t limit 20; insert into t values(null,1)"
		}
		txn := s.step(t, sql)
		if i == 100 || near {
			before := shell(t, c.path, "select count(*) from t")
			free := fillDisk(t, dir, leave)
			err := c.Apply(t.Context(), txn)
			if err == nil {
				free()
				continue
			}
			if !errors.Is(err, unix.ENOSPC) {
				t.Fatal(err)
			}
			kinds[map[bool]int{true: 1}[strings.Contains(err.Error(), "grow wal-index")]]++
			if got := shell(t, c.path, "pragma integrity_check; select count(*) from t"); got != "ok\n"+before {
				t.Fatalf("on a full disk: %s, want %s rows", got, before)
			}
			free()
		}
		c.mustApply(t, txn)
	}
	if kinds[0] == 0 || kinds[1] == 0 {
		t.Fatalf("the disk was full %d times for frames, %d times for the index", kinds[0], kinds[1])
	}
	assertSameRows(t, s, c.path, "select * from t")
}

// Config.Checkpointed reports failures while the disk is full, and success once there is space again.
func TestCheckpointFullDisk(t *testing.T) {
	dir := smallDisk(t, "8m")
	s, first := newSource(t, 512, "create table t(k integer primary key, v)")
	results := make(chan error, 1)
	c := open(t, create(t, dir, first), func(o *apply.Config) {
		o.IdleAfter = 10 * time.Millisecond
		o.Checkpointed = func(err error) {
			select {
			case results <- err:
			default:
			}
		}
	})
	c.mustApply(t, s.step(t, bigInsert)) // grows the database, so the checkpoint will need more disk space
	free := fillDisk(t, dir, 0)
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- c.Run(ctx) }()
	if err := <-results; !errors.Is(err, unix.ENOSPC) {
		t.Errorf("on a full disk: %v", err)
	}
	free()
	for limit := time.After(30 * time.Second); ; {
		select {
		case err := <-results:
			if err != nil {
				continue
			}
		case <-limit:
			t.Error("with room again it goes on to say that there is none")
		}
		break
	}
	stop()
	<-done
	assertSameRows(t, s, c.path, "select * from t")
}

// If a full disk prevents writing the read-only mark to page 1, Fence fails but keeps the write lock. A retry
// succeeds once there is space.
func TestFenceFullDisk(t *testing.T) {
	dir := smallDisk(t, "1m")
	path := filepath.Join(dir, "app.db")
	shell(t, path, "pragma journal_mode=wal; create table t(k integer primary key, v)")
	c := openUnfenced(t, path)
	free := fillDisk(t, dir, 0)
	err := c.Fence(t.Context())
	if !errors.Is(err, unix.ENOSPC) || !c.Fenced() {
		t.Fatalf("fence on a full disk: %v; lock held: %v", err, c.Fenced())
	}
	if got, err := tryShell(path, "pragma busy_timeout=0; insert into t values(1,1)"); err == nil || !strings.Contains(got, "locked") {
		t.Fatalf("%v %s", err, got)
	}
	free()
	if err := c.Fence(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, err := tryShell(path, "insert into t values(1,1)"); err == nil || !strings.Contains(got, readonly) {
		t.Fatalf("%v %s", err, got)
	}
}
