package pull

import (
	"context"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/delta"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// maxMergedPages limits the memory for one request. Once a survey tracks this many pages, it ends after the current
// transaction, and the client requests the rest separately.
const maxMergedPages = 1 << 20

// maxWholeBeforeDeltas is the size of whole pages after which a survey no longer counts on deltas. Newer deltas may
// displace them while those pages cross the link.
const maxWholeBeforeDeltas = delta.HistoryBytes / 4

// survey is the result of reading part of a database's log to find the newest image of each page.
type survey struct {
	Backlog
	header walstream.Header // describes the database at Backlog.End
	newest map[uint32]pageImage
}

// pageImage locates one image of a page in the log.
type pageImage struct {
	record uint32 // index of the record, counted from the start of the survey
	size   uint32 // encoded size in bytes
}

// eachRecord calls visit for each record that q selects, with the record's index and encoded size, until visit
// returns false.
func (s *Server) eachRecord(ctx context.Context, q *sinceRequest,
	visit func(index uint32, rec *walstream.Record, size int) bool) error {
	if !q.until.IsZero() && q.after.Compare(q.until) >= 0 {
		return nil
	}
	index := uint32(0)
	for b, err := range s.cfg.Log.Records(q.database, q.after) {
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		rec, err := walstream.DecodeRecord(b)
		if err != nil {
			return fmt.Errorf("read log of %s: %w", q.database, err)
		}
		if !visit(index, rec, len(b)) || rec.Last && !q.until.IsZero() && rec.Post.Compare(q.until) >= 0 {
			return nil
		}
		index++
	}
	return nil
}

// survey reads the records that q selects. It decompresses no page.
func (s *Server) survey(ctx context.Context, q *sinceRequest) (*survey, error) {
	v := &survey{Backlog: Backlog{End: q.after}, newest: map[uint32]pageImage{}}
	h, whole, deltaSize := &v.header, 0, 0
	err := s.eachRecord(ctx, q, func(index uint32, rec *walstream.Record, size int) bool {
		if rec.Kind == walstream.KindPages {
			if h.PageSize != 0 && h.PageSize != rec.PageSize {
				return false
			}
			h.PageSize, h.PageCount, h.Time = rec.PageSize, rec.PageCount, rec.Time
		}
		if rec.First {
			if deltaSize = 0; whole <= maxWholeBeforeDeltas {
				deltaSize = len(s.cfg.deltaAfter(q, rec.Pre))
			}
			v.Bytes += int64(deltaSize)
		}
		if deltaSize == 0 {
			whole += size
			if v.Bytes += int64(size); !rec.First || !rec.Last {
				v.LargeBytes += int64(size)
			}
		}
		for no, packed := range rec.Packed {
			v.newest[no] = pageImage{index, uint32(len(packed))}
		}
		if rec.Last {
			v.End = rec.Post
		}
		return !rec.Last || len(v.newest) < maxMergedPages
	})
	for no, image := range v.newest {
		if no > h.PageCount { // the database has shrunk
			delete(v.newest, no)
			continue
		}
		v.MergedBytes += int64(image.size)
	}
	h.Database, h.Kind, h.Post = q.database, walstream.KindBase, v.End
	return v, err
}

// backlog handles [Client.Backlog].
func (s *Server) backlog(ctx context.Context, l *link, q *sinceRequest) error {
	v, err := s.survey(ctx, q)
	if err != nil {
		return err
	}
	return l.sendNow(frameSizes, v.encode())
}

// merge handles [Client.Merge]. It reads the log twice: first to find the newest image of each page, and then to
// forward those images, still encoded and in log order. Page numbers must ascend within a frame, so a lower number
// starts a new frame.
func (s *Server) merge(ctx context.Context, l *link, q *sinceRequest) error {
	v, err := s.survey(ctx, q)
	if err != nil {
		return err
	}
	if v.header.PageCount == 0 {
		return fmt.Errorf("merge %s: no page was written after %v", q.database, q.after)
	}
	if err := l.sendNow(frameSnapshot, walstream.AppendHeader(nil, &v.header)); err != nil {
		return err
	}
	var (
		batch   []byte
		last    uint32
		reached walstream.Position
		failed  error
	)
	q.until = v.End
	err = s.eachRecord(ctx, q, func(index uint32, rec *walstream.Record, _ int) bool {
		for no, packed := range rec.Packed {
			if image, ok := v.newest[no]; !ok || image.record != index {
				continue
			}
			if no <= last || len(batch) >= frameTarget {
				if failed = l.send(framePages, batch); failed != nil {
					return false
				}
				batch = batch[:0]
			}
			batch, last = append(batch, packed...), no
		}
		reached = rec.Post
		return true
	})
	switch {
	case err != nil:
		return err
	case failed != nil:
		return failed
	case reached != v.End:
		return fmt.Errorf("merge %s: the log was rewound from %v: %w", q.database, v.End, txlog.ErrNotOnTimeline)
	}
	if err := l.send(framePages, batch); err != nil {
		return err
	}
	return l.sendNow(frameSettled, nil)
}
