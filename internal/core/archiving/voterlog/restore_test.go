package voterlog

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// lonePrimary simulates the primary of a two-host cluster whose other host is down. The primary writes its
// latest commits to an in-memory object store instead of to that host. The same store holds the archive.
type lonePrimary struct {
	t       *testing.T
	world   *archivetest.World
	log     *txlog.Log
	plain   *store.Memory
	archive store.Store // the same store as plain, wrapped with the archive's encryption if there is any
	// The archived field is the last TXID that the simulated primary believes to be archived. If it is 0, later
	// commits have nothing to build on, so the primary uploads a full snapshot to the object store.
	archived walstream.TXID
	voter    *archivevoter.Voter
	key      []byte
	held     archivevoter.Held
}

func newLonePrimary(t *testing.T, keys *sealed.Keys) *lonePrimary {
	return newLonePrimaryFrom(t, keys, 1)
}

// newLonePrimaryFrom simulates the primary of a two-host cluster whose other host is down. The primary's
// transaction log starts after the given TXID.
func newLonePrimaryFrom(t *testing.T, keys *sealed.Keys, first walstream.TXID) *lonePrimary {
	t.Helper()
	log, err := txlog.Open(t.TempDir(), txlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	l := &lonePrimary{t: t, log: log, plain: store.NewMemory(nil), archived: 3}
	if l.archive = l.plain; keys != nil {
		l.archive = sealed.New(l.plain, keys)
	}
	l.world = archivetest.Build(t, l.archive, "app", "epoch 1\nsnapshot 1\nraw 2-3")
	if err := log.Base(&walstream.Header{Database: "app", Kind: walstream.KindBase, PageSize: 512, PageCount: 20, Time: time.Now(), Post: l.world.Position(1, first)}); err != nil {
		t.Fatal(err)
	}
	key := archivevoter.NewKey()
	l.key = key
	if first > l.archived {
		l.archived = 0
	}
	position := func(txid walstream.TXID) walstream.Position {
		if txid == 0 {
			return walstream.Position{}
		}
		return l.world.Position(1, txid)
	}
	maker := NewBuilder(Config{
		Log: log, ID: "voter-x", Key: key,
		Put:      func(ctx context.Context, key string, body store.Body) error { return l.plain.Put(ctx, key, body, nil) },
		From:     func(string) walstream.Position { return position(min(l.archived, 3)) },
		Archived: func(string) walstream.Position { return position(l.archived) },
		Snapshot: func(_ context.Context, db string) (*walstream.Txn, func() error, error) {
			return l.snapshotTxn(log.Last(db).TXID), func() error { return nil }, nil
		},
		Publish: func(ctx context.Context, key string, reader []byte) error {
			return l.archive.Put(ctx, key, store.Bytes(reader), nil)
		},
	})
	began := time.Now()
	l.voter = archivevoter.New(archivevoter.Config{
		Store: Register{l.plain}, ID: "voter-x", Key: key, Self: "a",
		Now: func() time.Duration { return time.Since(began) }, Fenced: func() uint64 { return 0 },
	})
	if err := l.voter.Create(t.Context(), archivevoter.Raft{}); err != nil {
		t.Fatal(err)
	}
	l.voter.Claim(&archivevoter.Claimant{Epoch: 1, Renewed: func(_, _ time.Duration) {}, Held: func(old archivevoter.Held) archivevoter.Held {
		if err := maker.Prepare(t.Context(), t.Context(), "app", old["app"]); err != nil {
			t.Error(err)
		}
		return maker.Held(old)
	}})
	return l
}

// commit appends test transactions to the primary's log, up to the given TXID. It also uploads them to the
// object store, as a primary does to reach a quorum while its only follower is down.
func (l *lonePrimary) commit(to walstream.TXID) {
	l.t.Helper()
	for at := l.log.Last("app").TXID; at < to; at++ {
		old, now := l.world.At(1, at), l.world.At(1, at+1)
		post := l.world.Position(1, at+1)
		post.Epoch = l.log.Last("app").Epoch
		txn := &walstream.Txn{Header: walstream.Header{
			Database: "app", Kind: walstream.KindPages, PageSize: 512, PageCount: uint32(len(now) / 512), Time: archivetest.Time(at + 1),
			Pre: l.log.Last("app"), Post: post,
		}, Pages: func(yield func(walstream.Page, error) bool) {
			for no := 0; no < len(now); no += 512 {
				page := now[no : no+512]
				if no+512 <= len(old) && bytes.Equal(page, old[no:no+512]) {
					continue
				}
				if !yield(walstream.Page{No: uint32(no/512) + 1, Data: page}, nil) {
					return
				}
			}
		}}
		if err := l.log.Append(txn, nil); err != nil {
			l.t.Fatal(err)
		}
	}
	if err := l.log.Sync(l.t.Context()); err != nil {
		l.t.Fatal(err)
	}
	record, err := l.voter.Write(l.t.Context(), 1, func(r archivevoter.Raft) (archivevoter.Raft, error) { return r, nil }, func(*archivevoter.Record) bool { return false })
	if err != nil {
		l.t.Fatal(err)
	}
	if l.held = record.Held; !Covers(l.held, map[string]walstream.Position{"app": l.log.Last("app")}) {
		l.t.Fatalf("the vote holds up to %s, the log has %s", l.held["app"].End(), l.log.Last("app"))
	}
}

// checkRestore runs a point-in-time restore and returns its warnings. It fails the test unless the result is
// the database at the expected TXID.
func (l *lonePrimary) checkRestore(want walstream.TXID, target restore.Target) (warned []string) {
	l.t.Helper()
	r := Restorer{Dir: l.t.TempDir(), Warn: func(err error) { warned = append(warned, err.Error()) }}
	places := r.Wrap([]restore.Destination{{Open: func(context.Context) (store.Store, error) { return l.archive, nil }}}, "app")
	point, _, err := restore.Search{Timeout: time.Minute}.Newest(l.t.Context(), places, "app", target)
	if err != nil {
		l.t.Fatal(err)
	}
	path := filepath.Join(l.t.TempDir(), "app.db")
	if _, err := restore.File(l.t.Context(), point.Store, point.Plan, path, restore.FileOptions{}); err != nil {
		l.t.Fatal(err)
	}
	got, err := os.ReadFile(path)
	if err != nil || !bytes.Equal(got, l.world.At(1, want)) || point.Position != l.world.Position(1, want) {
		l.t.Errorf("restored to %s, %v; want %d", point.Position, err, want)
	}
	return warned
}

// A restore must recover commits that have reached the archive voter but not yet the archive. It must work
// after all hosts are lost, so it decrypts them with a key from the archive instead of the hosts' key.
func TestRestoresWhatIsHeld(t *testing.T) {
	for name, encrypted := range map[string]bool{"plain": false, "encrypted": true} {
		t.Run(name, func(t *testing.T) {
			var keys *sealed.Keys
			if encrypted {
				keys = newKeys(t)
			}
			l := newLonePrimary(t, keys)
			l.checkRestore(3, restore.Target{})
			l.commit(5)
			l.checkRestore(5, restore.Target{})
			l.commit(6)
			// This batch of commits is large enough to be uploaded as a separate object.
			l.commit(150)
			l.checkRestore(150, restore.Target{})
			l.checkRestore(6, restore.Target{TXID: 149, Before: true})
			l.checkRestore(5, restore.Target{Time: archivetest.Time(5)})
			if n := len(slices.DeleteFunc(l.plain.Keys(), func(key string) bool { return !strings.HasPrefix(key, "voter-x/app/") })); n != 2 {
				t.Errorf("%d objects beside the record, want one for the members and one for who restores", n)
			}

			l.world.Run("raw 4-6 7-200")
			l.archived = 200
			if warned := l.checkRestore(200, restore.Target{}); len(warned) > 0 {
				t.Errorf("where the archive has all it warns: %s", warned)
			}
		})
	}
}

// A primary can store its latest commits next to the archive, in the archive voter. If commits are missing
// between the end of the archive and the voter's first commit, a restore must ignore the voter's commits and
// report a warning.
func TestDiscontinuousTail(t *testing.T) {
	l := newLonePrimary(t, nil)
	l.world.Run("raw 4-6")
	l.commit(6)
	l.archived = 6
	l.commit(9)
	if err := l.plain.Delete(t.Context(), l.world.Key(1, 0, 4, 6)); err != nil {
		t.Fatal(err)
	}
	if warned := l.checkRestore(3, restore.Target{}); len(warned) != 1 || !strings.Contains(warned[0], "up to commit 9") {
		t.Errorf("it warns %q", warned)
	}
}

func newKeys(t *testing.T) *sealed.Keys {
	t.Helper()
	file := filepath.Join(t.TempDir(), "key")
	recipients, _, err := sealed.EnsureKey(file)
	if err != nil {
		t.Fatal(err)
	}
	keys, err := sealed.LoadKeys(recipients, []string{file})
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

// emptyDirStore adds an empty epoch directory to a store's listings. MinIO lists such a directory after its
// objects are deleted.
type emptyDirStore struct{ store.Store }

func (s emptyDirStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range s.Store.List(ctx, prefix, after, delimited) {
			if !yield(o, err) {
				return
			}
		}
		if prefix == "app/" && delimited {
			yield(store.Object{Key: "app/0000000000000009/"}, nil)
		}
	}
}

// An empty directory for the newest epoch must not keep a restore from finding the most recent commits.
func TestEmptyNewestDirectory(t *testing.T) {
	l := newLonePrimary(t, nil)
	l.commit(5)
	l.archive = emptyDirStore{l.archive}
	l.checkRestore(5, restore.Target{})
}

// An epoch whose first snapshot has not arrived must not receive the most recent commits, which would lack their base.
func TestNewestEpochWithoutData(t *testing.T) {
	l := newLonePrimary(t, nil)
	l.commit(5)
	l.world.Run("epoch 2 after 1 branch 3")
	l.checkRestore(5, restore.Target{})
	if ends, err := Ends(t.Context(), l.plain); err != nil || ends["app"] != (walstream.Position{Epoch: 1, TXID: 5}) {
		t.Errorf("the voter ends at %v: %v", ends, err)
	}
}

// mark records changes of the database's registration at the given TXID in the archive.
func (l *lonePrimary) mark(at walstream.TXID, kinds ...layout.MarkKind) {
	l.t.Helper()
	for i, kind := range kinds {
		mark := layout.Mark{Seq: uint32(i + 1), Kind: kind, At: walstream.Position{Epoch: 1, TXID: at}}
		if err := l.archive.Put(l.t.Context(), mark.Key("app"), store.Bytes([]byte("\n")), nil); err != nil {
			l.t.Fatal(err)
		}
	}
}

// The manifest of an epoch in which a name was reused has the page size of the deleted database.
func TestTailOfReusedNameWithAnotherPageSize(t *testing.T) {
	l := newLonePrimary(t, nil)
	l.world.Run("snapshot 3")
	l.mark(2, layout.Deleted, layout.Registered)
	l.outdateManifest(t)
	l.commit(5)
	l.checkRestore(5, restore.Target{After: walstream.Position{Epoch: 1, TXID: 2}})
}

func TestTailAfterANewPageSize(t *testing.T) {
	l := newLonePrimary(t, nil)
	l.world.Run("snapshot 3")
	l.outdateManifest(t)
	l.commit(5)
	l.checkRestore(5, restore.Target{})
}

// outdateManifest gives the manifest another page size than the objects have.
func (l *lonePrimary) outdateManifest(t *testing.T) {
	f, err := restore.NewSource(l.archive, "app").Folder(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	f.Manifest.PageSize = 4096
	text, err := f.Manifest.Encode()
	key := f.Folder.Manifest()
	if err := errors.Join(err, l.archive.Delete(t.Context(), key), l.archive.Put(t.Context(), key, store.Bytes(text), nil)); err != nil {
		t.Fatal(err)
	}
}

// Only the voter has the new database of a reused name. It is restored, and the deleted one stays restorable.
func TestTailOfUnarchivedReuse(t *testing.T) {
	l := newLonePrimaryFrom(t, nil, 4)
	l.mark(3, layout.Deleted)
	l.commit(6)
	l.checkRestore(6, restore.Target{After: walstream.Position{Epoch: 1, TXID: 3}})
	l.checkRestore(3, restore.Target{Incarnation: 1})
}
