package archiving

import (
	"context"
	"errors"
	"slices"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// withResponsiveSources calls read with [Ownership.RestoreSources]. If a destination stops responding in the
// meantime, it cancels read, excludes that destination from all further reads and writes, and calls read again.
//
// A timeout on read itself would abandon a destination that is merely slow to list, and lose its newer commits.
func (p *Ownership) withResponsiveSources(ctx context.Context, read func(context.Context, []restore.Place) error) error {
	for {
		sources := p.RestoreSources()
		if len(sources) < 2 {
			return read(ctx, sources)
		}
		attempt, cancel := context.WithCancel(ctx)
		watched := make(chan []string, 1)
		go func() {
			defer cancel()
			watched <- p.awaitSilent(attempt, sources)
		}()
		err := read(attempt, sources)
		cancel()
		// The result of a canceled read is discarded even without an error, since it may lack a healthy destination.
		silent := <-watched
		if len(silent) == 0 {
			return err
		}
		for _, url := range silent {
			p.opts.Logger.Warn("an archive destination stopped responding; bootstrapping without it, although it may "+
				"hold newer commits", "archive", url)
		}
		p.silent = append(p.silent, silent...)
	}
}

// awaitSilent reads the owner records of the sources repeatedly. It returns the URLs of those that do not respond
// within [restore.ShortPatience] of one that belongs to this cluster, or nil when ctx is done.
func (p *Ownership) awaitSilent(ctx context.Context, sources []restore.Place) (urls []string) {
	for len(urls) == 0 && store.Pause(ctx, restore.NoticeAfter) == nil {
		_, errs := restore.Query(ctx, restore.Search{Timeout: restore.ShortPatience}, sources,
			func(ctx context.Context, at restore.Place) (_ struct{}, owned bool, err error) {
				st, err := at.Open(ctx)
				if err != nil {
					return struct{}{}, false, err
				}
				record, err := owner.Read(ctx, st)
				return struct{}{}, err == nil && record.ProvedBy(p.opts.Key), err
			})
		for i, err := range errs {
			if errors.Is(err, restore.ErrNoResponse) {
				urls = append(urls, sources[i].URL)
			}
		}
	}
	return urls
}

// isSilent reports whether a destination has stopped responding since its owner record was first read.
func (p *Ownership) isSilent(dest readableDestination) bool {
	return slices.Contains(p.silent, dest.store.URL())
}
