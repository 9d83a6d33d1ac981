package voterlog

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Overlay is a view of an archive's store with extra segment files added. It is safe for concurrent use.
//
// A two-host cluster can use that store as a third voter. This archive voter keeps the latest commits in a
// format that the restore code cannot read. Overlay converts them to temporary local files and presents those
// as ordinary archive segments.
type Overlay struct {
	store.Store
	segments []segment // sorted by key
	// If the archive has no directory for the database, the [Overlay] simulates one, so that a restore can find
	// the added segments. virtualDir is the key prefix of that directory, or "" if none is simulated.
	virtualDir string
}

var _ store.Store = (*Overlay)(nil)

type segment struct {
	store.Object
	file *ltxfile.File // the content, in temporary storage that lives as long as the Overlay
}

// Unwrap returns the wrapped store.
func (s *Overlay) Unwrap() store.Store { return s.Store }

// addTail reads the archive voter's commits from the source argument, starting after the archive's end. It
// writes them to temporary files in the archive's segment format. A nil end means that the archive lacks
// the database, so the first segment is a snapshot.
//
// A restore can stop only at the end of a segment. addTail ends a segment after each batch of commits that the
// primary wrote to the voter.
func (s *Overlay) addTail(ctx context.Context, source *Source, end *restore.Point, dir string) (err error) {
	var at walstream.Position
	if end != nil {
		at = end.Position
	}
	manifest, err := s.manifest(ctx, source, end, dir)
	// The page size may have changed since the manifest was written.
	if err == nil && end != nil {
		manifest.PageSize, err = s.pageSize(ctx, end.Plan.Steps[0].Key())
	}
	if err != nil {
		return err
	}
	ends := map[walstream.TXID]bool{}
	for _, p := range source.Tail.Parts {
		ends[p.To.TXID] = true
	}
	c := ltxfile.NewCollector(dir)
	defer func() { err = errors.Join(err, c.Close()) }()
	from, next := at, at       // start positions of the current segment and of the next transaction
	var first walstream.Header // of the current segment's first transaction
	for r, err := range source.records(ctx) {
		if err != nil {
			return err
		}
		if r.Post.TXID <= at.TXID || r.Kind != walstream.KindPages {
			continue
		}
		if next == from {
			first = r.Header
		}
		// r.Pre is the position before the transaction. It is zero for a snapshot, which writes every page and
		// so can be applied at any position. Fill it in, so that the check below finds no gap.
		if r.Pre.IsZero() {
			r.Pre = next
		}
		if r.Pre.TXID != next.TXID || r.Pre.Checksum != next.Checksum || r.PageSize != manifest.PageSize {
			return fmt.Errorf("%w: expected %s, but the next transaction starts at %s with page size %d", errDiscontinuous, next,
				r.Pre,
				r.PageSize)
		}
		if err := c.Add(&walstream.Txn{Header: r.Header, Pages: r.Pages}); err != nil {
			return err
		}
		if !r.Last {
			continue
		}
		if next = r.Post; !ends[next.TXID] {
			continue
		}
		if err := s.addSegment(ctx, c, manifest, from, next, &first, r.Time); err != nil {
			return err
		}
		if err := c.Close(); err != nil {
			return err
		}
		from, c = next, ltxfile.NewCollector(dir)
	}
	return nil
}

// pageSize reads the page size from the header of an archived segment or snapshot.
func (s *Overlay) pageSize(ctx context.Context, key string) (uint32, error) {
	body, _, err := s.Store.Get(ctx, key, 0, ltxfile.HeaderSize)
	if err != nil {
		return 0, err
	}
	head, err := io.ReadAll(body)
	if err = errors.Join(err, body.Close()); err != nil {
		return 0, err
	}
	h, err := ltxfile.ParseHeader(head)
	return h.PageSize, err
}

// addSegment builds a segment from the pages collected in c.
func (s *Overlay) addSegment(ctx context.Context, c *ltxfile.Collector, manifest layout.Epoch, from, to walstream.Position,
	first *walstream.Header, at time.Time) error {
	f, err := c.Build(ctx, ltxfile.Header{Min: from.TXID + 1, Max: to.TXID, Time: at}, nil)
	if err != nil {
		return err
	}
	contents := layout.Contents{Epoch: to.Epoch, Pre: from.Checksum, Post: to.Checksum, Time: at, Sum: f.Sum}
	level := layout.LevelSnapshot
	if !from.IsZero() {
		isSnapshot := first.Pre.IsZero() // it stands for any number of earlier commits
		level, contents.First, contents.Dated = layout.LevelRaw, first.Time, first.TimeKnown() && !isSnapshot
	}
	key := layout.EpochFolder(manifest.Database, manifest.Epoch,
		s.Directory()).Key(layout.Segment{Level: level, Min: from.TXID + 1, Max: to.TXID})
	s.put(store.Object{Key: key, Modified: at, Meta: contents.Meta()}, f)
	return nil
}

func (s *Overlay) put(o store.Object, f *ltxfile.File) {
	o.Size, o.Version = f.Size(), "held"
	s.segments = append(s.segments, segment{o, f})
	slices.SortFunc(s.segments, func(x, y segment) int { return strings.Compare(x.Key, y.Key) })
}

// manifest returns the manifest of the folder to which the [Overlay] adds its segments: the one that a restore of end
// starts from. If end is nil, the archive lacks the database, and manifest simulates a folder if there is none.
func (s *Overlay) manifest(ctx context.Context, source *Source, end *restore.Point, dir string) (m layout.Epoch, err error) {
	if end != nil {
		return end.Plan.Manifest(), nil
	}
	m = layout.Epoch{Version: layout.Version, Database: source.Database, Epoch: firstPosition(source.Tail).Epoch}
	for r, err := range source.records(ctx) {
		if err != nil {
			return m, err
		}
		m.PageSize, m.Created = r.PageSize, r.Time
		break
	}
	// A deleted database of the same name may still need its own manifest in that directory.
	if _, err := restore.NewSource(s.Store, m.Database).FileName(ctx, m.Epoch); !errors.Is(err, restore.ErrMissing) {
		return m, err
	}
	text, err := m.Encode()
	if err != nil {
		return m, err
	}
	f := &ltxfile.File{Spool: ltxfile.NewSpool(dir)}
	if _, err := f.Write(text); err != nil {
		return m, err
	}
	folder := layout.EpochFolder(m.Database, m.Epoch, s.Directory())
	s.put(store.Object{Key: folder.Manifest(), Modified: m.Created, Meta: layout.ManifestMeta("", "")}, f)
	s.virtualDir = folder.Prefix + "/"
	return m, nil
}

func (s *Overlay) find(key string) (segment, bool) {
	i := slices.IndexFunc(s.segments, func(o segment) bool { return o.Key == key })
	if i < 0 {
		return segment{}, false
	}
	return s.segments[i], true
}

// Get implements [store.Store].
func (s *Overlay) Get(ctx context.Context, key string, offset, length int64) (io.ReadCloser, store.Object, error) {
	o, ok := s.find(key)
	if !ok {
		return s.Store.Get(ctx, key, offset, length)
	}
	if length < 0 {
		length = o.Size
	}
	return io.NopCloser(io.NewSectionReader(o.file, offset, max(0, min(length, o.Size-offset)))), o.Object, nil
}

// Stat implements [store.Store].
func (s *Overlay) Stat(ctx context.Context, key string) (store.Object, error) {
	if o, ok := s.find(key); ok {
		return o.Object, nil
	}
	return s.Store.Stat(ctx, key)
}

// List implements [store.Store]. It merges the overlay's own files into the underlying store's listing. If both
// have a key, the overlay's file wins, as in [Overlay.Get].
func (s *Overlay) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		var virtual []segment
		for _, o := range s.segments {
			if rest, ok := strings.CutPrefix(o.Key, prefix); ok && o.Key > after && !(delimited && strings.Contains(rest, "/")) {
				virtual = append(virtual, o)
			}
		}
		if rest, ok := strings.CutPrefix(s.virtualDir, prefix); ok && delimited && s.virtualDir > after &&
			strings.Count(rest, "/") == 1 {
			virtual = []segment{{Object: store.Object{Key: s.virtualDir}}}
		}
		for o, err := range s.Store.List(ctx, prefix, after, delimited) {
			for err == nil && len(virtual) > 0 && virtual[0].Key < o.Key {
				if !yield(virtual[0].Object, nil) {
					return
				}
				virtual = virtual[1:]
			}
			if err == nil && len(virtual) > 0 && virtual[0].Key == o.Key {
				continue
			}
			if !yield(o, err) || err != nil {
				return
			}
		}
		for _, o := range virtual {
			if !yield(o.Object, nil) {
				return
			}
		}
	}
}
