package archiving

import (
	"context"
	"errors"
	"slices"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
)

// withResponsiveSources runs a callback that reads from the archive's destinations. If one of several
// destinations stops responding, it cancels the callback and runs it again without that destination. The
// destination stays excluded for the rest of the bootstrap.
//
// It detects an unresponsive destination by polling with small requests. A timeout on the callback would also
// drop a destination that is merely slow, and that destination may hold the newest commits.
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
		// If an archive destination stopped responding, the read above was canceled. Discard its result even if
		// it returned no error, because a canceled read may have skipped healthy destinations too.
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
// Each poll has a timeout of [restore.ShortPatience]. The timeout starts only after a destination owned by this
// cluster has responded, so at least one usable destination remains.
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
