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

// Restoring is how what the archive's vote holds is read for a restore.
type Restoring struct {
	Dir string // for what does not fit into memory
	// Warn is told why what the vote holds of a database can't follow what the archive has.
	Warn func(error)
}

// Places returns places in which a database goes as far as the archive's vote holds it there.
func (r Restoring) Places(places []restore.Place, db string) []restore.Place {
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

// Holds tells whether the archive's vote holds anything of a database.
func (r Restoring) Holds(ctx context.Context, st store.Store, db string) (bool, error) {
	held, _, err := furthest(ctx, st, db)
	return held != nil, err
}

// Open returns an archive's store in which what its vote holds of a database beyond the
// archive's end looks like segments of the archive.
func (r Restoring) Open(ctx context.Context, st store.Store, db string) (store.Store, error) {
	// before the archive's end is looked up: what is archived meanwhile is held no more
	held, id, err := furthest(ctx, st, db)
	if err != nil || held == nil {
		return st, err
	}
	point, err := restore.Find(ctx, st, db, restore.Target{})
	var from walstream.Position
	switch {
	case err == nil:
		from = point.Position
	case !errors.Is(err, restore.ErrNoDatabase):
		return st, nil // nothing can follow it, and who restores is told why
	}
	if held.end().Compare(from) <= 0 {
		return st, nil
	}
	source, err := held.source(ctx, st, id, db)
	if err != nil {
		return nil, fmt.Errorf("read what the archive's vote holds of %s after commit %d: %w", db, from.TXID, err)
	}
	if from.IsZero() && !source.Tail.Archived.IsZero() {
		return st, nil
	}
	s := &Extended{Store: st}
	if err := s.extend(ctx, source, from, r.Dir); errors.Is(err, errApart) {
		r.Warn(fmt.Errorf("%s is restored without what the archive's vote holds of it up to commit %d: %w", db, held.TXID,
			err))
		return st, nil
	} else if err != nil {
		return nil, fmt.Errorf("read what the archive's vote holds of %s after commit %d: %w", db, from.TXID, err)
	}
	return s, nil
}

// errApart: the tail does not follow what the archive has.
var errApart = errors.New("it does not go on where the archive ends")

// Databases returns the names of all of which the votes of the places hold anything that can be read,
// each once.
func Databases(ctx context.Context, places []restore.Place) (names []string, err error) {
	for _, p := range places {
		st, err := p.Open(ctx)
		if err != nil {
			continue // another place may have it; whoever reads the archive is told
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

// furthest returns what goes furthest of what the archive's votes hold of a database, and
// whose it is; nil: they hold nothing. There is more than one where a voter's record was left.
func furthest(ctx context.Context, st store.Store, db string) (best *opened, id string, err error) {
	err = eachVoter(ctx, st, func(voter string, tails map[string][]byte) error {
		if tails[db] == nil {
			return nil
		}
		var held opened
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

// eachVoter calls a function with what each of the archive's votes holds of databases.
func eachVoter(ctx context.Context, st store.Store, do func(id string, tails map[string][]byte) error) error {
	for o, err := range st.List(ctx, archivevoter.Prefix, "", true) {
		if err != nil {
			return fmt.Errorf("look for what the archive's vote holds: %w", err)
		}
		voter, ok := strings.CutSuffix(o.Key, ".json")
		if !ok {
			continue
		}
		tails, err := archivevoter.Tails(ctx, Register{st}, o.Key)
		if errors.Is(err, archivevoter.ErrAbsent) { // it was a voter until just now
			continue
		}
		if err == nil {
			err = do(voter, tails)
		}
		if err != nil {
			return fmt.Errorf("read what the archive's vote holds: %s: %w", o.Key, err)
		}
	}
	return nil
}

// end returns where it ends, without the checksum.
func (o *opened) end() walstream.Position {
	return walstream.Position{Epoch: walstream.Epoch(o.Epoch), TXID: walstream.TXID(o.TXID)}
}

// source opens what is sealed.
func (o *opened) source(ctx context.Context, st store.Store, id, db string) (*Source, error) {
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
	plain, err := archivevoter.Open(s.Key, bound(id, db), o.Sealed, maxRegister)
	if err != nil {
		return nil, err
	}
	return s, json.Unmarshal(plain, &s.Tail)
}
