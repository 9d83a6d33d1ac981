package voterlog

import (
	"sync"

	"github.com/lsnode/lsnode/archive/store"
)

// uploadProgress counts the bytes of each database's uploads. Only a new maximum counts as progress, because an upload that
// keeps failing repeats its first part. It is safe for concurrent use.
type uploadProgress struct {
	mu             sync.Mutex
	sent, furthest map[string]int64 // by database, in the current attempt and in any attempt since the last success
}

// add counts bytes that the store has read, and reports whether the upload has got further than before.
func (p *uploadProgress) add(db string, n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sent == nil {
		p.sent, p.furthest = map[string]int64{}, map[string]int64{}
	}
	if p.sent[db] += int64(n); p.sent[db] <= p.furthest[db] {
		return false
	}
	p.furthest[db] = p.sent[db]
	return true
}

// end records the result of an attempt.
func (p *uploadProgress) end(db string, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.sent, db)
	if err == nil {
		delete(p.furthest, db)
	}
}

// watchedBody is a chunk of a database's log whose upload counts as progress.
type watchedBody struct {
	store.Body
	builder *Builder
	db      string
}

// ReadAt implements [io.ReaderAt].
func (b watchedBody) ReadAt(p []byte, offset int64) (int, error) {
	n, err := b.Body.ReadAt(p, offset)
	if onProgress := b.builder.cfg.OnProgress; onProgress != nil && b.builder.progress.add(b.db, n) {
		onProgress(b.db)
	}
	return n, err
}
