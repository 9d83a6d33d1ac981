package archiving

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/archiving/retention"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

const (
	// retentionInterval is how often the primary reconsiders the retention. That takes no request to the store.
	retentionInterval = time.Second
	// recordTimeout limits one attempt to read or write the retention record.
	recordTimeout = time.Minute
	// recordRefresh is the longest time between two writes of the record, which restore it if it was deleted.
	recordRefresh = 24 * time.Hour
)

// retainer keeps one destination's retention in force and on record during one term as primary. It applies a
// decision without waiting for the record, because a full store accepts writes only after a shorter retention has
// made room. It is safe for concurrent use.
type retainer struct {
	dest     *destination
	term     *role.Session
	archiver *archiver.Archiver
	began    time.Time
	since    atomic.Pointer[time.Time] // of the decided record; the archiver reads it while decide may hold mu

	mu       sync.Mutex
	loaded   bool // the record has been read in this term
	decision retention.Decision
	base     archiver.Policy // the node's policy that the archiver runs with
	rejected archiver.Policy // the node's policy that must wait for the next term
	err      error           // why the record could not be read or written

	// Only maintainRecord uses these fields.
	version   string           // of the record's object
	seen      retention.Record // as last read or written
	writtenAt time.Time
}

// MaintainRetention decides the retention of each destination, applies it to the term's archivers and records it,
// until ctx is done. The archivers expire nothing before the first decision.
func (a *Archives) MaintainRetention(ctx context.Context, term *role.Session) error {
	var all sync.WaitGroup
	defer all.Wait()
	var retainers []*retainer
	for _, dest := range a.destinations {
		r := &retainer{dest: dest, term: term, archiver: term.Archiver.At(dest.index), began: time.Now()}
		dest.retainer.Store(r)
		defer dest.retainer.Store(nil)
		retainers = append(retainers, r)
		all.Go(func() { r.maintainRecord(ctx) })
	}
	for {
		for _, r := range retainers {
			r.decide()
		}
		if !backoff.Until(ctx, coalesce.After(retentionInterval)) {
			return nil
		}
	}
}

// record returns the record as last decided. Its Periods are zero if there is none yet, or r is nil.
func (r *retainer) record() retention.Record {
	if r == nil {
		return retention.Record{}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.decision.Record
}

// decide applies the members' current settings to the record, and passes the result to the archiver.
func (r *retainer) decide() {
	a := r.dest.archives
	var elsewhere retention.Periods
	for _, dest := range a.destinations {
		elsewhere = elsewhere.Longest(dest.retainer.Load().record().Periods)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	members, was := a.Settings.Members(), r.decision.Record
	d := retention.Decide(was, members, elsewhere)
	hold := d.Record.Hold
	// Members that restarted with a longer retention get time to report it.
	settling := time.Since(r.began) < settings.TTL && slices.ContainsFunc(members, func(m settings.Member) bool { return !m.Current })
	if !r.loaded || d.Unknown != nil || settling {
		hold = archiver.HoldAll
	}
	if r.loaded {
		if d.Record.Since.IsZero() || d.Record.Shortens(was) {
			d.Record.Since = time.Now().UTC()
		}
		r.decision = d
		r.since.Store(&d.Record.Since)
		r.logChange(was, d.Record)
	}
	base := a.Policy()
	err := r.archiver.SetPolicy(d.Periods.Apply(base))
	if err == nil {
		r.base = base
	} else {
		if !reflect.DeepEqual(base, r.rejected) {
			a.Logger.Warn("the archive's new intervals take effect when this node is next primary", "error", err)
		}
		if r.rejected = base; r.base.Segment == 0 || r.archiver.SetPolicy(d.Periods.Apply(r.base)) != nil {
			hold = archiver.HoldAll
		}
	}
	r.archiver.SetHold(hold)
}

// logChange logs a change of the retention and, if it is shorter, what will be deleted.
func (r *retainer) logChange(was, now retention.Record) {
	if now.Periods == (retention.Periods{}) || was.Periods == now.Periods && was.Hold == now.Hold {
		return
	}
	a := r.dest.archives
	log := a.Logger.With("archive", r.dest.url, "retention", now.Periods.Retention(),
		"detail", fmt.Sprint(now.Periods.Detail()))
	before := func(age time.Duration) string { return time.Now().Add(-age).UTC().Format(time.RFC3339) }
	var doomed []string
	if now.Periods.Retention() < was.Periods.Retention() || now.Hold < was.Hold {
		doomed = append(doomed, "restore points before "+before(now.Periods.Retention()))
	}
	for level, detail := range now.Periods.Detail() {
		if detail < was.Periods[1+level] {
			doomed = append(doomed, fmt.Sprintf("compacted segments of level %d before %s", level, before(detail)))
		}
	}
	if doomed == nil {
		log.Info("the archive's retention is set")
		return
	}
	log.Warn("the archive's retention was shortened; to keep the history, set a longer one within the grace period",
		"deletes", strings.Join(doomed, "; "), "grace", a.Policy().Grace)
}

// maintainRecord reads the record, and then writes it whenever it changes, until ctx is done. It also writes the
// record once per term, which encrypts it to the current recipients, and before a lifecycle rule could delete it.
func (r *retainer) maintainRecord(ctx context.Context) {
	reload := true
	for pause := (backoff.Backoff{Min: retentionInterval, Max: ownershipTTL}); ; {
		attempt, cancel := context.WithTimeout(ctx, recordTimeout)
		var err error
		if r.dest.replaced.Swap(false) || reload {
			err = r.load(attempt)
		}
		if err == nil {
			err = r.save(attempt)
		}
		cancel()
		if reload = err != nil; !reload {
			pause.Reset()
		}
		r.mu.Lock()
		r.err = err
		r.mu.Unlock()
		if !backoff.Until(ctx, coalesce.After(pause.Next())) {
			return
		}
	}
}

// load reads the record and decides on it. If the record has changed under this term, as by a deposed
// primary's late write, the longer periods win.
func (r *retainer) load(ctx context.Context) error {
	a := r.dest.archives
	st, err := r.dest.deletableStore(ctx)
	if err != nil {
		return err
	}
	found, version, err := retention.Read(ctx, st)
	lost := errors.Is(err, retention.ErrUnreadable)
	if err != nil && !lost {
		return err
	}
	changed := !found.Equal(r.seen)
	r.version, r.seen, r.writtenAt = version, found, time.Time{}
	if found.Periods == (retention.Periods{}) && r.record().Periods == found.Periods {
		// Without a record, nobody knows the retention of the nodes that a recovery has replaced.
		s := a.Cluster.State()
		since := max(s.Began(), s.Recovered)
		if lost {
			a.Logger.Warn("replacing the archive's retention record", "archive", r.dest.url, "error", err)
			since = uint64(r.term.Epoch)
		}
		if lost || since >= state.Beyond(0, "") {
			if found.Hold, err = holdBefore(ctx, st, walstream.Epoch(since)); err != nil {
				return err
			}
		}
	}
	r.mu.Lock()
	if own := &r.decision.Record; own.Periods == (retention.Periods{}) {
		*own = found
	} else if changed {
		own.Periods, own.Hold = own.Periods.Longest(found.Periods), max(own.Hold, found.Hold)
	}
	r.loaded = true
	r.mu.Unlock()
	r.decide()
	if lost && version == "" { // a store does not reveal the version of an object that it cannot decrypt
		return st.Delete(ctx, layout.RetentionKey)
	}
	return nil
}

// holdBefore returns epoch if the archive has a database with an earlier epoch, and otherwise 0.
func holdBefore(ctx context.Context, st store.Store, epoch walstream.Epoch) (walstream.Epoch, error) {
	for o, err := range st.List(ctx, "", "", true) {
		if err != nil {
			return 0, err
		}
		if name, ok := strings.CutSuffix(o.Key, "/"); ok && walstream.ValidName(name) {
			epochs, err := restore.NewSource(st, name).Epochs(ctx)
			if err != nil {
				return 0, err
			}
			if len(epochs) > 0 && epochs[0] < epoch {
				return epoch, nil
			}
		}
	}
	return 0, nil
}

// save writes the record if it has changed or is due for a refresh.
func (r *retainer) save(ctx context.Context) error {
	record := r.record()
	period := record.Periods.Retention()
	if period == 0 || record.Equal(r.seen) && time.Since(r.writtenAt) < min(period/2, recordRefresh) || !r.term.Valid() {
		return nil
	}
	st, err := r.dest.writableStore(ctx)
	if err != nil {
		return err
	}
	if r.version, err = retention.Write(ctx, st, record, r.version); err != nil {
		return err
	}
	r.seen, r.writtenAt = record, time.Now()
	return nil
}

// status describes the retention in force. It returns nil if r is nil or has not tried to read the record yet.
func (r *retainer) status() *api.ArchiveRetention {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.loaded {
		if r.err == nil {
			return nil
		}
		return &api.ArchiveRetention{Held: true, Note: "nothing expires until the recorded retention can be read: " + r.err.Error()}
	}
	d := r.decision
	s := &api.ArchiveRetention{Seconds: d.Periods.Retention().Seconds(), Held: d.Unknown != nil || d.Record.Hold != 0}
	for _, detail := range d.Periods.Detail() {
		s.DetailSeconds = append(s.DetailSeconds, detail.Seconds())
	}
	var notes []string
	note := func(names []string, format string) {
		if names != nil {
			notes = append(notes, fmt.Sprintf(format, strings.Join(names, ", ")))
		}
	}
	note(d.Unknown, "nothing expires until every member has reported its setting; start, upgrade or remove %s")
	note(d.Unconfirmed, "a shorter setting applies once every member confirms it; start, upgrade or remove %s")
	note(d.Unset, "a shorter setting applies once it is also set on %s")
	if d.Record.Hold != 0 {
		notes = append(notes, fmt.Sprintf("restore points from before the recovery in epoch %d do not expire, because "+
			"the archive had no usable record of their retention; set --archive-retention on all nodes to let them expire",
			d.Record.Hold))
	}
	if err := r.archiver.RemovalErr(); err != nil {
		notes = append(notes, err.Error())
	}
	if r.err != nil {
		notes = append(notes, "the retention is not recorded in the archive yet: "+r.err.Error())
	}
	s.Note = strings.Join(notes, "\n")
	return s
}

// retention returns the retention period in force at the destination, or this node's until that is known.
func (s *destination) retention() time.Duration {
	return cmp.Or(s.retainer.Load().record().Periods.Retention(), s.archives.Policy().Retention)
}

// RetentionSince returns the time since which the destination's retention has not been shortened, or the current time
// if that is unknown.
func (a *archiverNode) RetentionSince() time.Time {
	if r := a.dest.retainer.Load(); r != nil && r.since.Load() != nil {
		return *r.since.Load()
	}
	return time.Now()
}
