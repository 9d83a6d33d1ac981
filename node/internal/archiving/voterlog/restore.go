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

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// Restorer makes the transactions held by the archive voter available to a restore.
type Restorer struct {
	Dir string // directory for temporary files
	// Warn is called when the voter's transactions are ignored because they do not continue from the archived
	// state.
	Warn func(error)
}

// Places wraps each destination with [Restorer.Open], so that a restore of db also sees the transactions
// that the destination holds as a voter.
func (r Restorer) Places(places []restore.Place, db string) []restore.Place {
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

// Holds reports whether an archive voter in st holds transactions of db that were not archived when the
// voter received them.
func (r Restorer) Holds(ctx context.Context, st store.Store, db string) (bool, error) {
	held, _, err := newestTail(ctx, st, db)
	return held != nil, err
}

// Open returns a view of st in which the voter's transactions of db beyond the end of the archive appear as
// segments. It returns st itself if there are no such transactions, if they do not continue the archive, or
// if the end of the archive cannot be determined.
func (r Restorer) Open(ctx context.Context, st store.Store, db string) (store.Store, error) {
	// Read the voter's transactions first and the archive's end second. In the other order, a commit could be
	// archived and dropped from the voter between the two reads, and neither read would see it.
	held, id, err := newestTail(ctx, st, db)
	if err != nil || held == nil {
		return st, err
	}
	point, err := restore.Find(ctx, st, db, restore.Target{})
	var from walstream.Position
	switch {
	case err == nil:
		from = point.Position
	case !errors.Is(err, restore.ErrNoDatabase):
		return st, nil // the restore itself will run into this error and report it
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
	if err := s.addTail(ctx, source, from, r.Dir); errors.Is(err, errDiscontinuous) {
		r.Warn(fmt.Errorf("%s is restored without the archive voter's commits up to commit %d: %w", db, held.TXID,
			err))
		return st, nil
	} else if err != nil {
		return nil, fmt.Errorf("read the archive voter's commits of %s after commit %d: %w", db, from.TXID, err)
	}
	return s, nil
}

// errDiscontinuous means that the voter's transactions do not continue from the end of the archive.
var errDiscontinuous = errors.New("the commits do not continue from the end of the archive")

// Databases returns the sorted names of the databases for which an archive voter at any destination holds
// transactions for a restore. It skips destinations that cannot be opened.
func Databases(ctx context.Context, places []restore.Place) (names []string, err error) {
	for _, p := range places {
		st, err := p.Open(ctx)
		if err != nil {
			continue // try the other destinations; reading the archive reports this error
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

// newestTail returns the unarchived transactions of db that an archive voter in st holds, and that voter's
// ID. It returns nil if there are none. If an old voter's record was not deleted, st has several, and the one
// that ends last is used.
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

// eachVoter calls do for each archive voter's record in st. It passes the voter's ID and, by database, the
// JSON encoding of the [restoreTail] that the record holds.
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

// end returns the position at which the tail ends, without a checksum.
func (o *restoreTail) end() walstream.Position {
	return walstream.Position{Epoch: walstream.Epoch(o.Epoch), TXID: walstream.TXID(o.TXID)}
}

// source reads the restore key from st, decrypts the tail, and returns a [Source] for it.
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
	plain, err := archivevoter.Open(s.Key, associatedData(id, db), o.Sealed, maxRegister)
	if err != nil {
		return nil, err
	}
	return s, json.Unmarshal(plain, &s.Tail)
}
