package archiving

import (
	"context"
	"errors"
	"slices"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// withResponsiveSources runs a callback that reads from the archive's destinations. If one of several stops
// responding, that destination is dropped and the callback starts over.
//
// A destination that is merely slow must not be dropped, because it may hold the newest commits. Responsiveness
// is therefore tested with separate small requests, not by timing the download.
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
		// If a destination stopped responding, the goroutine above has canceled the callback. The callback's
		// result may be incomplete even without an error, so run it again with the remaining destinations.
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

// awaitSilent polls the given archive destinations until some stop responding, and returns their URLs. It
// returns nil when ctx is done.
//
// A destination's timeout starts only after another destination has confirmed that it holds this cluster's
// archive. The caller therefore always has a destination left to read from.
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
