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
func (p *Ownership) withResponsiveSources(ctx context.Context, read func(context.Context, []restore.Destination) error) error {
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
// A destination has stopped responding if it ignores the poll, or if any read from it has stalled. That counts
// only while another destination holds this cluster's archive and responds. The caller therefore always has a
// destination left to read from.
func (p *Ownership) awaitSilent(ctx context.Context, sources []restore.Destination) (urls []string) {
	stalled := func(url string) bool {
		return slices.ContainsFunc(p.readable, func(d readableDestination) bool {
			return d.store.URL() == url && d.watched.stalled(restore.ShortPatience)
		})
	}
	for len(urls) == 0 && store.Pause(ctx, restore.NoticeAfter) == nil {
		owned, errs := restore.Query(ctx, restore.Search{Timeout: restore.ShortPatience}, sources,
			func(ctx context.Context, at restore.Destination) (bool, bool, error) {
				owned, err := p.poll(ctx, at)
				return owned, owned, err
			})
		usable := false
		for i, at := range sources {
			if errors.Is(errs[i], restore.ErrNoResponse) || stalled(at.URL) {
				urls = append(urls, at.URL)
			} else if owned[i] {
				usable = true
			}
		}
		if !usable {
			urls = nil
		}
	}
	return urls
}

// poll reports whether a destination holds this cluster's archive and responds to both reads and listings.
func (p *Ownership) poll(ctx context.Context, at restore.Destination) (owned bool, err error) {
	st, err := at.Open(ctx)
	if err != nil {
		return false, err
	}
	record, err := owner.Read(ctx, st)
	if err != nil {
		return false, err
	}
	for _, err = range st.List(ctx, "", "", true) {
		break
	}
	return err == nil && record.ProvedBy(p.opts.Key), err
}

// isSilent reports whether a destination has stopped responding since [FindOwnership] read it.
func (p *Ownership) isSilent(dest readableDestination) bool {
	return slices.Contains(p.silent, dest.store.URL())
}
