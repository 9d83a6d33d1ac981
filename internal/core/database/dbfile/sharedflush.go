package dbfile

import (
	"context"
	"time"

	"github.com/lsnode/lsnode/internal/sys/batch"
	"github.com/lsnode/lsnode/walstream"
)

// flushOverlap limits how long a flush waits for the previous one, which can block until its own caller's
// context is done.
const flushOverlap = time.Millisecond

// FlushShared is like [Database.Flush], but goroutines that call it at about the same time share one flush.
// That saves work when many writers commit concurrently.
func (d *Database) FlushShared(ctx context.Context) (walstream.Position, error) {
	return shareFlush(ctx, &d.flushes, d.Flush)
}

func newFlushGroup() batch.Group[walstream.Position] {
	return batch.Group[walstream.Position]{Overlap: flushOverlap, Yield: true}
}

// shareFlush runs flush in group. If another caller's flush fails, the cause may be that caller's context, so
// shareFlush repeats the flush with ctx.
func shareFlush(ctx context.Context, group *batch.Group[walstream.Position],
	flush func(context.Context) (walstream.Position, error)) (walstream.Position, error) {
	own := false
	pos, err := group.Do(ctx, func() (walstream.Position, error) {
		own = true
		return flush(ctx)
	})
	if err != nil && !own && ctx.Err() == nil {
		return flush(ctx)
	}
	return pos, err
}
