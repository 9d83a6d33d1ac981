package archiver

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/walstream"
)

// Registration is what the cluster has decided about a database name. The zero value means an unknown name.
type Registration struct {
	Kind    layout.MarkKind
	Deleted walstream.Position // where the last deleted incarnation ended; zero if there is none
}

// Registry gives the archiver access to the registrations in the Raft state.
type Registry interface {
	// Names returns every name that has a registration, and a channel that is closed when one may have changed.
	Names() (names []string, changed <-chan struct{})
	Registration(name string) Registration
	// Valid reports whether this node is still the primary, so that its registrations are current.
	Valid() bool
}

// errDeposed means that this node may not know the current registrations.
var errDeposed = errors.New("this node is no longer the primary")

// marked is what the archiver knows about the marks of one name.
type marked struct {
	busy chan struct{} // a semaphore that is held while the marks are changed

	// Guarded by Archiver.mu:
	users  int          // goroutines that hold the semaphore or wait for it
	stored Registration // the registration that the marks are known to show
	// deleted is when the oldest deletion was recorded whose objects may still exist, or zero.
	deleted time.Time
	err     error // why the last attempt to mark the name or to drop its objects failed
}

const (
	// markPace is the delay between the names that a new primary checks, which bounds its rate of listings.
	markPace = 100 * time.Millisecond
	// markRetry and markRetryMax limit the delay after a failure.
	markRetry, markRetryMax = time.Second, time.Minute
)

// lockMarks acquires the semaphore of a name's marks.
func (a *Archiver) lockMarks(ctx context.Context, name string) (m *marked, unlock func(), err error) {
	a.mu.Lock()
	if m = a.marks[name]; m == nil {
		m = &marked{busy: make(chan struct{}, 1)}
		a.marks[name] = m
	}
	m.users++
	a.mu.Unlock()
	leave := func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		m.users--
	}
	select {
	case m.busy <- struct{}{}:
		return m, func() { leave(); <-m.busy }, nil
	case <-ctx.Done():
		leave()
		return nil, nil, ctx.Err()
	}
}

// Mark makes the archive show the current registration of a name; see [layout.Mark]. The archiver does that in the
// background too. Mark sends no request if the marks are known to be right. It requires [Config.Registry].
func (a *Archiver) Mark(ctx context.Context, name string) error {
	m, unlock, err := a.lockMarks(ctx, name)
	if err != nil {
		return err
	}
	defer unlock()
	want := a.cfg.Registry.Registration(name)
	a.mu.Lock()
	stored := m.stored
	a.mu.Unlock()
	if want == stored {
		return nil
	}
	marks, err := a.writeMarks(ctx, name, want)
	if err != nil {
		err, want = fmt.Errorf("record that %s is %s: %w", name, want.Kind, err), Registration{}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if m.stored, m.err = want, err; err == nil {
		m.deleted = marks.Incarnations()[0].Deleted
	}
	return err
}

// markReuse must precede the uploads of a database. If its name was used before, the mark of that deletion must be
// stored first, or readers would take the two databases for one.
func (a *Archiver) markReuse(ctx context.Context, name string) error {
	if a.cfg.Registry == nil || a.cfg.Registry.Registration(name).Deleted.IsZero() {
		return nil
	}
	return a.Mark(ctx, name)
}

// writeMarks adds the marks that the archive lacks, and returns all marks of the name.
func (a *Archiver) writeMarks(ctx context.Context, name string, want Registration) (layout.Marks, error) {
	s, err := a.cfg.DeleteStore(ctx) // a full store must not keep deleted databases from being found
	if err != nil {
		return nil, err
	}
	epochs, marks, err := restore.NewSource(s, name).Marks(ctx)
	if err != nil {
		return nil, err
	}
	now := walstream.Position{Epoch: a.cfg.Epoch, TXID: a.cfg.Log.Last(name).TXID}
	for _, m := range missingMarks(marks, slices.Max(append(epochs, 0)), want, now) {
		if s, err = a.cfg.Node.Store(ctx); err != nil {
			return nil, err
		}
		// A deposed primary must not follow its successor's marks with outdated ones.
		if !a.cfg.Registry.Valid() {
			return nil, errDeposed
		}
		key := m.Key(name)
		if err := s.Put(ctx, key, store.Bytes([]byte(key+"\n")), nil); err != nil && !errors.Is(err, store.ErrExists) {
			return nil, err
		}
		m.Written = time.Now()
		marks = append(marks, m)
	}
	return marks, nil
}

// missingMarks returns the marks to add so that the archive shows a registration. newest is the newest epoch with a
// folder, and now is the current epoch with the database's last TXID.
func missingMarks(marks layout.Marks, newest walstream.Epoch, want Registration, now walstream.Position) (add layout.Marks) {
	last := marks.Last()
	next := func(kind layout.MarkKind, at walstream.Position) {
		last = layout.Mark{Seq: last.Seq + 1, Kind: kind, At: at}
		add = append(add, last)
	}
	if want.Deleted.Compare(marks.Newest().After) > 0 {
		next(layout.Deleted, want.Deleted)
	}
	// An older version may have registered the database again without leaving a mark.
	outdated := want.Kind == layout.Unregistered && (newest > last.At.Epoch || now.TXID > last.At.TXID)
	if (want.Kind == layout.Registered || want.Kind == layout.Unregistered) && (want.Kind != last.Kind || outdated) {
		next(want.Kind, now)
	}
	return add
}

// runMarks keeps the marks up to date and drops deleted databases, until ctx is done. It handles a change of a
// registration immediately. It also checks every name in the archive once, because the previous primary may have
// stopped between a change and its mark.
func (a *Archiver) runMarks(ctx context.Context) {
	var jobs sync.WaitGroup
	defer jobs.Wait()
	jobs.Go(func() { a.runDrops(ctx) })
	jobs.Go(func() { a.checkMarks(ctx) })
	var seen map[string]Registration
	pending := map[string]bool{}
	for retry := (backoff.Backoff{Min: markRetry, Max: markRetryMax}); ; {
		began := time.Now()
		names, changed := a.cfg.Registry.Names()
		current := make(map[string]Registration, len(names))
		for _, name := range names {
			r := a.cfg.Registry.Registration(name)
			was, known := seen[name]
			// A name that is new to the cluster needs no mark.
			if current[name] = r; seen != nil && r != was && (known || r != Registration{Kind: layout.Registered}) {
				pending[name] = true
			}
		}
		seen = current
		rest := 10 * time.Since(began) // with thousands of databases, the state changes constantly
		maps.DeleteFunc(pending, func(name string, _ bool) bool { return a.tryMark(ctx, name) })
		var again <-chan time.Time
		if len(pending) == 0 {
			retry.Reset()
		} else {
			again, changed = time.After(retry.Next()), nil
		}
		if store.Pause(ctx, rest) != nil {
			return
		}
		select {
		case <-changed:
		case <-again:
		case <-ctx.Done():
			return
		}
	}
}

// tryMark calls [Archiver.Mark], logs a failure, and reports whether it succeeded.
func (a *Archiver) tryMark(ctx context.Context, name string) bool {
	err := a.Mark(ctx, name)
	if err != nil && ctx.Err() == nil {
		a.cfg.Logger.Warn("cannot record a database's registration in the archive; retrying", "database", name, "error", err)
	}
	return err == nil
}

// checkMarks checks the marks of every name that the archive has.
func (a *Archiver) checkMarks(ctx context.Context) {
	// The listing of a directory archive visits every database, so it waits until a new primary has opened them.
	backoff.Sleep(ctx, a.opening)
	for a.isOpening() && backoff.Sleep(ctx, openingRecheck) {
	}
	var names []string
	retry := backoff.Backoff{Min: proveFirst, Max: markRetryMax}
	for err := errors.ErrUnsupported; err != nil; {
		if store.Pause(ctx, retry.Next()) != nil {
			return
		}
		names, err = a.archivedNames(ctx) // the uploads and checks report a store that fails
	}
	retry = backoff.Backoff{Min: markRetry, Max: markRetryMax}
	for len(names) > 0 {
		names = slices.DeleteFunc(names, func(name string) bool {
			return store.Pause(ctx, markPace) != nil || a.tryMark(ctx, name)
		})
		if store.Pause(ctx, retry.Next()) != nil {
			return
		}
	}
}

// archivedNames returns the names that have a directory in the archive.
func (a *Archiver) archivedNames(ctx context.Context) (names []string, err error) {
	s, err := a.cfg.DeleteStore(ctx)
	if err != nil {
		return nil, err
	}
	for o, err := range s.List(ctx, "", "", true) {
		if err != nil {
			return nil, err
		}
		if name, folder := strings.CutSuffix(o.Key, "/"); folder && walstream.ValidName(name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// RemovalErr returns why an unregistered or deleted database could not be marked, or not be dropped after the
// retention period. If several have failed, it names one. It returns nil if there is no such problem.
func (a *Archiver) RemovalErr() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	first, err := "", error(nil)
	for name, m := range a.marks {
		if m.err != nil && (err == nil || name < first) {
			first, err = name, m.err
		}
	}
	return err
}
