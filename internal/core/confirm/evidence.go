package confirm

import (
	"context"
	"time"
)

type startKey struct{}

// WithStart returns a context for confirming a finished commit. start is a result of [time.Now] from before the commit.
func WithStart(ctx context.Context, start time.Time) context.Context {
	return context.WithValue(ctx, startKey{}, start)
}

// Start returns the time that was passed to [WithStart], if any.
func Start(ctx context.Context) (start time.Time, ok bool) {
	start, ok = ctx.Value(startKey{}).(time.Time)
	return start, ok
}

// Period is a time in which a node accepted commits that a switchover has since put on a quorum.
type Period struct {
	StartedAgo time.Duration `json:"started_ns"`
	EndedAgo   time.Duration `json:"ended_ns"`

	File string `json:"file,omitempty"` // the [FileID] of the database; older nodes omit it

	// The last of those commits, and the nodes that have it.
	Bookmark string   `json:"bookmark"`
	TXID     string   `json:"txid"`
	Nodes    []string `json:"nodes"`
}

// Evidence is what a node adds to a failed sync.
type Evidence struct {
	HandedOver *Period `json:"handed_over,omitempty"`
	// Pending means that the primary is opening or handing over the database, so the outcome will soon be known.
	Pending bool `json:"pending,omitempty"`
}

// Failure is the error of a sync, with the node's evidence.
type Failure struct {
	Err error
	Evidence
}

// Error returns the message of Err.
func (f *Failure) Error() string { return f.Err.Error() }

// Unwrap returns Err.
func (f *Failure) Unwrap() error { return f.Err }
