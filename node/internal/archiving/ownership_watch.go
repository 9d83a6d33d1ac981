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
// Responsiveness is tested with separate small requests, so that a slow download is not mistaken for an outage.
// The slow destination may hold the newest commits.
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
		// If a destination stopped responding, start over even if the read reported success. The read was
		// canceled, so its result may be incomplete.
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
// It gives up on a destination only if another one responds and belongs to this cluster.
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
