package voterlog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// Restorer lets a restore include recent commits that are not archived yet.
//
// A cluster of two hosts can use the archive's object store as a third voter, called the archive voter. While
// one host is down, the primary writes its commits to a separate area of that store before they are archived.
// Restorer reads them from there.
type Restorer struct {
	Dir string // directory for temporary files
	// Warn is called if a restore has to ignore the unarchived commits in the archive voter, a two-host
	// cluster's third voter. That happens when they do not continue from the last archived commit.
	Warn func(error)
}

// The Wrap method wraps each of the given archive destinations with [Restorer.Open], and returns them in a
// new slice.
//
// A two-host cluster can store its latest commits in the archive voter, before they are archived. A restore
// from the wrapped destinations includes those commits.
func (r Restorer) Wrap(places []restore.Destination, db string) []restore.Destination {
	places = slices.Clone(places)
	for i, p := range places {
		places[i].Open = func(ctx context.Context) (store.Store, error) {
			st, err := p.Open(ctx)
			if err != nil {
				return nil, err
			}
			return r.Open(ctx, st, db)
		}
	}
	return places
}

// Holds reports whether the archive voter has recent commits of db for a restore to read. The archive may by
// now have the same commits.
//
// The archive voter is an area of st that is separate from the archive. A two-host cluster writes commits there
// when its follower is unavailable.
func (r Restorer) Holds(ctx context.Context, st store.Store, db string) (bool, error) {
	held, _, err := newestTail(ctx, st, db)
	return held != nil, err
}

// Open returns a view of st in which db's unarchived commits appear as ordinary archive segments. If it finds
// no usable commits, it returns st unchanged.
//
// When its follower is unavailable, a two-host cluster reaches a quorum by writing commits to st, outside the
// archive. That part of st is the archive voter, and Open reads the commits from there.
func (r Restorer) Open(ctx context.Context, st store.Store, db string) (store.Store, error) {
	// The store has two areas: the archive, and the archive voter, which holds recent commits for a while. Read
	// the voter first. In the other order, a commit could move from the voter to the archive between the two
	// reads, and neither read would see it.
	held, id, err := newestTail(ctx, st, db)
	if err != nil || held == nil {
		return st, err
	}
	point, err := restore.Find(ctx, st, db, restore.Target{})
	var from walstream.Position
	switch {
	case err == nil:
		// Commits past the end of a deleted database belong to the next one of that name, which is not archived yet.
		if until := point.Plan.Incarnation().Until; until.IsZero() || held.end().Compare(until) <= 0 {
			from = point.Position
		} else {
			point = nil
		}
	case errors.Is(err, restore.ErrNoDatabase):
		point = nil
	case archiver.Unusable(err):
		return st, nil // the restore itself will run into this error and report it
	default: // the restore's own requests may succeed, and would then omit the voter's commits
		return nil, err
	}
	if held.end().Compare(from) <= 0 {
		return st, nil
	}
	source, err := held.source(ctx, st, id, db)
	if err != nil {
		return nil, fmt.Errorf("read the archive voter's commits of %s after commit %d: %w", db, from.TXID, err)
	}
	if from.IsZero() && !source.Tail.Archived.IsZero() {
		return st, nil
	}
	s := &Overlay{Store: st}
	if err := s.addTail(ctx, source, point, r.Dir); errors.Is(err, errDiscontinuous) {
		r.Warn(fmt.Errorf("%s is restored without the archive voter's commits up to commit %d: %w", db, held.TXID,
			err))
		return st, nil
	} else if err != nil {
		return nil, fmt.Errorf("read the archive voter's commits of %s after commit %d: %w", db, from.TXID, err)
	}
	return s, nil
}

// errDiscontinuous means that the archive voter's recent commits do not continue from the database's last
// archived commit.
var errDiscontinuous = errors.New("the commits do not continue from the end of the archive")

// Databases returns the sorted names of the databases that have recent commits in the archive voter, a two-host
// cluster's third voter. The list can include databases that the archive lacks entirely. It searches all given
// archive destinations, except those that cannot be opened.
func Databases(ctx context.Context, places []restore.Destination) (names []string, err error) {
	for _, p := range places {
		st, err := p.Open(ctx)
		if err != nil {
			continue // one unavailable destination must not prevent a restore from the others
		}
		err = eachVoter(ctx, st, func(_ string, tails map[string][]byte) error {
			names = slices.AppendSeq(names, maps.Keys(tails))
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// Ends returns the last commit of each database that an archive voter in st holds, without its checksum.
func Ends(ctx context.Context, st store.Store) (map[string]walstream.Position, error) {
	ends := map[string]walstream.Position{}
	return ends, eachVoter(ctx, st, func(_ string, tails map[string][]byte) error {
		for db, text := range tails {
			var held restoreTail
			if err := json.Unmarshal(text, &held); err != nil {
				return err
			}
			if held.TXID != 0 && held.end().Compare(ends[db]) > 0 {
				ends[db] = held.end()
			}
		}
		return nil
	})
}

// newestTail returns the list of db's recent commits that a primary uploaded to st, or nil if there is none.
//
// Over time, st may have served as a voter under several IDs, each with its own list. newestTail picks the list
// with the newest commit, and also returns the voter ID under which it is stored.
func newestTail(ctx context.Context, st store.Store, db string) (best *restoreTail, id string, err error) {
	err = eachVoter(ctx, st, func(voter string, tails map[string][]byte) error {
		if tails[db] == nil {
			return nil
		}
		var held restoreTail
		if err := json.Unmarshal(tails[db], &held); err != nil {
			return err
		}
		if held.TXID != 0 && (best == nil || held.end().Compare(best.end()) > 0) {
			best, id = &held, voter
		}
		return nil
	})
	return best, id, err
}

// eachVoter calls the callback for each archive voter in st. An archive voter stores a cluster's recent commits
// so that they reach a quorum, and st may have had several over time.
//
// The callback receives the voter's ID and its commits, as one JSON [restoreTail] per database.
func eachVoter(ctx context.Context, st store.Store, do func(id string, tails map[string][]byte) error) error {
	for o, err := range st.List(ctx, archivevoter.Prefix, "", true) {
		if err != nil {
			return fmt.Errorf("list the archive voter's records: %w", err)
		}
		voter, ok := strings.CutSuffix(o.Key, ".json")
		if !ok {
			continue
		}
		tails, err := archivevoter.Tails(ctx, Register{st}, o.Key)
		if errors.Is(err, archivevoter.ErrAbsent) { // the record was deleted after the listing
			continue
		}
		if err == nil {
			err = do(voter, tails)
		}
		if err != nil {
			return fmt.Errorf("read archive voter record %s: %w", o.Key, err)
		}
	}
	return nil
}

// end returns the position of the last stored commit, without a checksum.
func (o *restoreTail) end() walstream.Position {
	return walstream.Position{Epoch: walstream.Epoch(o.Epoch), TXID: walstream.TXID(o.TXID)}
}

// The source method decrypts o.Sealed, a list of db's recent commits, and returns a [Source] for reading those
// commits. The decryption key is downloaded from st.
func (o *restoreTail) source(ctx context.Context, st store.Store, id, db string) (*Source, error) {
	s := &Source{Database: db, Get: func(ctx context.Context, key string) (io.ReadCloser, store.Object, error) {
		return st.Get(ctx, key, 0, -1)
	}}
	body, _, err := s.Get(ctx, o.Key)
	if err != nil {
		return nil, err
	}
	s.Key, err = io.ReadAll(io.LimitReader(body, archivevoter.KeySize+1))
	if err = errors.Join(err, body.Close()); err != nil {
		return nil, err
	}
	plain, err := archivevoter.Open(s.Key, associatedData(id, db), o.Sealed, maxRestoreTail)
	if err != nil {
		return nil, err
	}
	return s, json.Unmarshal(plain, &s.Tail)
}
