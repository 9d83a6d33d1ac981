package voterlog

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// snapshotTxn returns the full database at a TXID as one transaction that writes every page.
func (l *lonePrimary) snapshotTxn(at walstream.TXID) *walstream.Txn {
	content := l.world.At(1, at)
	h := walstream.Header{Database: "app", Kind: walstream.KindPages, PageSize: 512, PageCount: uint32(len(content) / 512), Time: archivetest.Time(at), Post: l.world.Position(1, at)}
	return &walstream.Txn{Header: h, Pages: func(yield func(walstream.Page, error) bool) {
		for no, page := range slices.Collect(slices.Chunk(content, 512)) {
			if !yield(walstream.Page{No: uint32(no) + 1, Data: page}, nil) {
				return
			}
		}
	}}
}

// source returns the Source from which a new primary would fetch the unarchived commits.
func (l *lonePrimary) source() *Source {
	return &Source{Database: "app", Tail: l.held["app"], Key: l.key, Dir: l.t.TempDir(), Get: func(ctx context.Context, key string) (io.ReadCloser, store.Object, error) {
		return l.plain.Get(ctx, key, 0, -1)
	}}
}

// checkSnapshot fails the test unless the snapshot of s is the database at TXID want.
func (l *lonePrimary) checkSnapshot(s *Source, want walstream.TXID) {
	l.t.Helper()
	snap, err := s.snapshot(l.t.Context())
	if err != nil {
		l.t.Fatal(err)
	}
	defer snap.Close()
	got := make([]byte, int(snap.PageCount)*int(snap.PageSize))
	if err := snap.ReadPages(1, got); err != nil || snap.Position.TXID != want || !bytes.Equal(got, l.world.At(1, want)) {
		l.t.Errorf("it makes another database than that at %d: %s, %v", want, snap.Position, err)
	}
}

// archivedAt makes s see an archive that ends at the given TXID.
func (l *lonePrimary) archivedAt(s *Source, at walstream.TXID) {
	s.Archived = func(context.Context) (*TempDatabase, error) {
		c, err := newTempDatabase(s.Dir)
		if err != nil {
			return nil, err
		}
		txn := l.snapshotTxn(at)
		return c, c.write(txn.Header, txn.Pages)
	}
}

// Source.snapshot must build the newest database state from the archive plus a list of recent commits. The list
// may repeat commits that are already archived, even across an epoch change. A gap between the archive and the
// list is an error.
func TestCopiesToEnd(t *testing.T) {
	l := newLonePrimary(t, nil)
	l.commit(5)
	pre := l.log.Last("app")
	post := pre
	post.Epoch++
	epoch := &walstream.Txn{Header: walstream.Header{Database: "app", Kind: walstream.KindEpoch, PageSize: 512, Time: archivetest.Time(5), Pre: pre, Post: post}, Pages: walstream.NoPages}
	if err := l.log.Append(epoch, nil); err != nil {
		t.Fatal(err)
	}
	l.commit(9)
	s := l.source()
	for _, at := range []walstream.TXID{3, 4, 5, 9} {
		l.archivedAt(s, at)
		l.checkSnapshot(s, 9)
	}
	l.archivedAt(s, 2)
	if _, err := s.snapshot(t.Context()); err == nil {
		t.Error("something is missing after the archive's end, and it makes a copy")
	}
}

// If some commits are in neither the archive nor the primary's transaction log, the primary must upload a full
// snapshot to the object store. Both a new primary and a restore must be able to read the snapshot and the
// commits after it.
func TestHoldsFullDatabase(t *testing.T) {
	l := newLonePrimaryFrom(t, nil, 10)
	l.commit(12)
	l.commit(14)
	r := &tailLog{ctx: t.Context(), s: l.source()}
	for _, after := range []walstream.Position{{}, l.world.Position(1, 11)} {
		if _, err := records(r, after); !errors.Is(err, txlog.ErrTruncated) {
			t.Errorf("after %s: %v", after, err)
		}
	}
	l.checkSnapshot(l.source(), 14)
	first := l.world.Position(1, 12)
	want, _ := records(l.log, first)
	if rest, err := records(r, first); err != nil || !bytes.Equal(rest, want) {
		t.Errorf("%d bytes follow, %v; want %d", len(rest), err, len(want))
	}
	l.checkRestore(14, restore.Target{})
	l.checkRestore(3, restore.Target{TXID: 3})

	l.world.Run("raw 4-12")
	l.archived = 12
	l.commit(16)
	l.checkRestore(16, restore.Target{})
}

// A restore must work even if the archive has no files for the database. To reach a quorum, the primary has
// written a snapshot and later commits to the archive voter, a separate area of the same store. The restore
// must use those.
func TestRestoresUnarchived(t *testing.T) {
	l := newLonePrimaryFrom(t, nil, 10)
	if err := l.plain.Delete(t.Context(), slices.DeleteFunc(l.plain.Keys(), func(key string) bool { return !strings.HasPrefix(key, "app/") })...); err != nil {
		t.Fatal(err)
	}
	l.commit(12)
	l.checkRestore(12, restore.Target{})
	l.commit(14)
	l.checkRestore(14, restore.Target{})
	l.checkRestore(12, restore.Target{TXID: 12})
	places := []restore.Destination{{Open: func(context.Context) (store.Store, error) { return l.archive, nil }}}
	if names, err := Databases(t.Context(), places); err != nil || !slices.Equal(names, []string{"app"}) {
		t.Errorf("the vote holds %q, %v", names, err)
	}
}

// Builder.trim drops the oldest log chunks to meet a size limit, but must not keep part of a transaction. Here
// one transaction spans three chunks. Dropping two would meet the limit, but trim must drop all three.
func TestTrimsWhole(t *testing.T) {
	b := newFixture(t)
	b.commit(1)
	b.hold()
	part := b.held["app"].Parts[0]
	part.Size = maxRetainedBytes/2 + 1
	big := archivevoter.Tail{Archived: b.held["app"].Archived, Parts: []archivevoter.Part{part, part, part}}
	b.archived = part.To
	if got := b.builder.trim("app", big); len(got.Parts) != 0 || got.Archived != part.To {
		t.Errorf("%d parts after %s", len(got.Parts), got.Archived)
	}
}
