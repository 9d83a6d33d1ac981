package archiving

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/identity"
)

// Ownership describes which cluster owns each destination of the archive. A bootstrap uses it to decide which
// destinations to claim and which to restore from.
type Ownership struct {
	// Cluster is the ID of the cluster that owns the archive, if that cluster has the same token as this node.
	// Otherwise it is "".
	Cluster string
	Owned   []DestinationOwner // the readable destinations that have an owner

	opts     OwnershipOptions
	readable []readableDestination // all readable destinations
	// The silent field lists the archive URLs that were readable at first but have since stopped responding.
	silent []string
}

// DestinationOwner pairs an archive destination with the cluster that owns it.
type DestinationOwner struct {
	URL   string
	Owner owner.Owner
}

// OwnershipOptions configures [FindOwnership]. All fields except Adopt and Gone are required.
type OwnershipOptions struct {
	URLs  []string
	Open  func(ctx context.Context, url string) (store.Store, error)
	Key   []byte // archive key derived from the cluster's token
	Adopt bool   // take over destinations that belong to another cluster
	// Gone reports whether another cluster has ceased to run. Its destination is then free, unless it holds a backup.
	Gone   func(context.Context, owner.Owner) bool
	Logger *slog.Logger
}

type readableDestination struct {
	url     string // as configured, which can differ from the URL of the store
	store   store.Store
	watched *watchedStore // store, for the reads of a restore
	owner   owner.Owner
	unowned bool // no cluster owns the destination
}

// FindOwnership determines which cluster owns each of the archive's destinations (stores). If another cluster
// owns one, it returns a [*owner.ForeignError], unless o.Adopt or o.Gone allows a takeover.
//
// An unreadable destination is normally an error, because it may hold this cluster's data. But if this
// cluster's archive is found in another destination, the unreadable one is skipped. The primary updates it when
// it becomes reachable.
func FindOwnership(ctx context.Context, o OwnershipOptions) (*Ownership, error) {
	p := &Ownership{opts: o}
	var unread []error
	dests, errs := p.readAll(ctx)
	for i, dest := range dests {
		if err := errs[i]; err != nil {
			unread = append(unread, err)
			continue
		}
		p.readable = append(p.readable, dest)
		if dest.unowned {
			continue
		}
		p.Owned = append(p.Owned, DestinationOwner{dest.store.URL(), dest.owner})
		if p.Cluster == "" && dest.owner.ProvedBy(o.Key) {
			p.Cluster = dest.owner.Cluster
		}
	}
	if p.Cluster == "" && len(unread) > 0 {
		return nil, fmt.Errorf("cannot determine whether the archive holds data of this cluster: %w", errors.Join(unread...))
	}
	for _, err := range unread {
		o.Logger.Warn("cannot read an archive destination; bootstrapping from another destination", "reason", err)
	}
	for _, dest := range p.readable {
		if !dest.unowned && !p.owns(dest) && !o.Adopt {
			if err := p.checkAbandoned(ctx, dest); err != nil {
				return nil, err
			}
			p.Owned = slices.DeleteFunc(p.Owned, func(d DestinationOwner) bool { return d.URL == dest.store.URL() })
		}
	}
	return p, nil
}

// checkAbandoned returns nil if another cluster's destination never held a backup, and that cluster is gone. It
// returns a [*owner.ForeignError] only if there may be a backup.
func (p *Ownership) checkAbandoned(ctx context.Context, dest readableDestination) error {
	foreign := &owner.ForeignError{URL: dest.store.URL(), Cluster: dest.owner.Cluster, Self: p.Cluster}
	hasTasks := false // a new cluster must not skip the other one's migrations unless the operator chooses that
	for o, err := range dest.store.List(ctx, "", "", true) {
		if err != nil || strings.HasSuffix(o.Key, "/") {
			return errors.Join(foreign, err)
		}
		hasTasks = hasTasks || o.Key == layout.TasksKey
	}
	if hasTasks || p.opts.Gone == nil || !p.opts.Gone(ctx, dest.owner) {
		return fmt.Errorf("archive %s holds no backup, but cluster %s has claimed it and may still be running; if that cluster is "+
			"gone, pass --adopt-archive or its token (--token-file); otherwise give this cluster its own archive",
			foreign.URL, foreign.Cluster)
	}
	return nil
}

// readAll reads the owner of each destination concurrently. Once it finds a destination that belongs to this
// cluster, it waits at most [restore.ShortPatience] for the others.
func (p *Ownership) readAll(ctx context.Context) ([]readableDestination, []error) {
	var places []restore.Destination
	for _, url := range p.opts.URLs {
		places = append(places, restore.Destination{URL: url})
	}
	search := restore.Search{Timeout: restore.ShortPatience,
		OnWait: func(url string) { p.opts.Logger.Info("waiting for an archive destination", "archive", url) }}
	dests, errs := restore.Query(ctx, search, places,
		func(ctx context.Context, at restore.Destination) (readableDestination, bool, error) {
			dest, err := p.read(ctx, at.URL)
			dest.url = at.URL
			return dest, err == nil && !dest.unowned && dest.owner.ProvedBy(p.opts.Key), err
		})
	for i, err := range errs {
		if errors.Is(err, restore.ErrNoResponse) {
			errs[i] = fmt.Errorf("%s: %w; it may hold newer commits", places[i].URL, err)
		}
	}
	return dests, errs
}

func (p *Ownership) read(ctx context.Context, url string) (dest readableDestination, err error) {
	if dest.store, err = p.opts.Open(ctx, url); err != nil {
		return dest, err
	}
	dest.watched = &watchedStore{Store: dest.store}
	dest.owner, err = owner.Read(ctx, dest.store)
	if dest.unowned = errors.Is(err, owner.ErrNone); dest.unowned {
		err = nil
	}
	return dest, err
}

// owns reports whether a destination belongs to the cluster being bootstrapped. The destination must have been
// claimed with that cluster's ID and with this node's token.
func (p *Ownership) owns(dest readableDestination) bool {
	return !dest.unowned && dest.owner.Cluster == p.Cluster && dest.owner.ProvedBy(p.opts.Key)
}

// URLs returns the URLs of the readable destinations, separated by commas.
func (p *Ownership) URLs() string {
	var all []string
	for _, at := range p.readable {
		all = append(all, at.store.URL())
	}
	return strings.Join(all, ", ")
}

// RestoreSources returns the archive destinations from which to restore databases. It omits those that have
// stopped responding.
//
// A destination normally records which cluster wrote it. A destination without that record has content of
// unknown origin, so it is used only if no destination has the record.
func (p *Ownership) RestoreSources() (all []restore.Destination) {
	for _, at := range p.readable {
		if !p.isSilent(at) && (!at.unowned || len(p.Owned) == 0) {
			all = append(all, restore.Destination{URL: at.store.URL(),
				Open: func(context.Context) (store.Store, error) { return at.watched, nil }})
		}
	}
	return all
}

// Claim records this cluster as the owner in each archive destination that FindOwnership could read. It returns
// the cluster's ID. A failed write is tolerated as long as the cluster owns another destination.
//
// A cluster proves its ownership with its token. For a new cluster, Claim therefore first calls save(), which
// must write that token to disk.
func (p *Ownership) Claim(ctx context.Context, save func() error) (id string, err error) {
	id = p.Cluster
	if id == "" {
		if err := save(); err != nil {
			return "", err
		}
		id = identity.NewID()
	}
	return id, p.writeAll(ctx, p.readable, func(ctx context.Context, at readableDestination) error {
		switch {
		case p.owns(at):
			return nil
		case at.unowned:
			return owner.Claim(ctx, at.store, id, p.opts.Key)
		}
		p.opts.Logger.Warn("taking over an archive; its previous cluster can no longer write to it", "archive", at.store.URL(),
			"of", at.owner.Cluster, "for", id)
		return owner.Adopt(ctx, at.store, at.owner, id, p.opts.Key)
	})
}

// HighestEpoch returns the highest epoch in the archive's cluster.json files. Each destination has one such
// file, which also names the owning cluster. Only this cluster's files count, and the result is 0 if there are
// none.
func (p *Ownership) HighestEpoch() (epoch uint64) {
	for _, at := range p.readable {
		if p.owns(at) {
			epoch = max(epoch, at.owner.Known())
		}
	}
	return epoch
}

// Renew hands the archive over to a cluster that is being restored from it. It records the given epoch as the
// archive's floor. The old cluster started below that floor, so its nodes may no longer write to the archive.
//
// Renew fails unless it updates at least one destination that the cluster owns.
func (p *Ownership) Renew(ctx context.Context, floor uint64) error {
	owned := slices.DeleteFunc(slices.Clone(p.readable), func(at readableDestination) bool { return !p.owns(at) })
	return p.writeAll(ctx, owned, func(ctx context.Context, at readableDestination) error {
		return at.owner.Renew(ctx, at.store, floor)
	})
}

// writeAll updates the owner records of the given archive destinations, by running the callback for each that
// still responds. One successful call is enough, and the others then have [restore.ShortPatience] to finish.
//
// However, a conflict with another writer always makes writeAll fail. Two nodes may be bootstrapping from the
// same archive concurrently, and they must not both succeed. So that one of them wins every destination, the
// destinations are written in order, unless a write is slow.
func (p *Ownership) writeAll(ctx context.Context, dests []readableDestination,
	write func(context.Context, readableDestination) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		index int
		err   error
	}
	results, outcomes := make(chan result, len(dests)), make([]error, len(dests))
	var late <-chan time.Time
	for next, running, expired := 0, 0, false; !expired && (next < len(dests) || running > 0); {
		var slow <-chan time.Time
		if i := next; i < len(dests) {
			next, outcomes[i] = i+1, fmt.Errorf("%s: %w", dests[i].store.URL(), restore.ErrNoResponse)
			if p.isSilent(dests[i]) {
				continue
			}
			running++
			go func() { results <- result{i, write(ctx, dests[i])} }()
			if next < len(dests) {
				slow = time.After(restore.NoticeAfter)
			}
		}
		select {
		case r := <-results:
			if errors.Is(r.err, owner.ErrForeign) || errors.Is(r.err, store.ErrChanged) {
				return r.err
			}
			if running, outcomes[r.index] = running-1, r.err; r.err == nil {
				late = time.After(restore.ShortPatience)
			}
		case <-slow:
		case <-late:
			late, expired = time.After(restore.ShortPatience), next == len(dests)
		}
	}
	errs := slices.DeleteFunc(outcomes, func(err error) bool { return err == nil })
	if len(errs) == len(dests) {
		return errors.Join(errs...)
	}
	for _, err := range errs {
		p.opts.Logger.Warn("cannot write to an archive destination; bootstrapping with another destination", "reason", err)
	}
	return nil
}
