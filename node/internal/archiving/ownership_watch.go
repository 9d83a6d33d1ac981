package archiving

import (
	"context"
	"errors"
	"slices"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// withResponsiveSources calls the read function with [Ownership.RestoreSources]. If one of several destinations
// stops responding meanwhile, it cancels the call and repeats it without that destination. The destination is
// also excluded from the bootstrap's later reads and writes.
//
// Separate small requests detect an unresponsive destination. A timeout on the read function would also drop a
// destination that is merely slow, and that destination may hold the newest commits.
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
		// If a destination stopped responding, discard the result of the read function even if it returned no
		// error. The cancellation may have made it skip a healthy destination too.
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

// awaitSilent polls the sources until some of them stop responding, and returns their URLs. It returns nil when
// ctx is done. In each poll, it waits for a response from a source that belongs to this cluster. The other
// sources then have [restore.ShortPatience] to respond.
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

// isSilent reports whether a destination has stopped responding since [FindOwnership] read it.
func (p *Ownership) isSilent(dest readableDestination) bool {
	return slices.Contains(p.silent, dest.store.URL())
}
