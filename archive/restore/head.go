package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/walstream"
)

// Head is the newest state of a database in one destination, together with the history that it belongs to.
type Head struct {
	// Manifest is that of the newest epoch. It names the cluster and the position at which that epoch started.
	// It is zero for a Litestream replica.
	Manifest layout.Epoch
	// Position has no checksum if the archive records none, and no epoch in a Litestream replica.
	Position walstream.Position
	Time     time.Time // commit time at Position; zero in a Litestream replica
	// Fingerprints identify the history of a Litestream replica, which records neither a cluster nor database
	// checksums. They describe its last object and its newest snapshot, in that order.
	Fingerprints []Fingerprint
}

// Compare returns +1 if h is newer than other, -1 if it is older, and 0 for a tie. Restores and replicas both
// use it to choose among destinations.
//
// Within a cluster the higher epoch wins, and then the higher TXID, except that a state loses if the other's
// epoch abandoned it. Epochs of different clusters are unrelated, so there the epoch that began later wins.
func (h Head) Compare(other Head) int {
	switch {
	case h.OtherCluster(other):
		return cmp.Or(h.Manifest.Created.Compare(other.Manifest.Created),
			cmp.Compare(h.Manifest.Cluster, other.Manifest.Cluster))
	case h.Abandons(other):
		return +1
	case other.Abandons(h):
		return -1
	}
	return h.Position.Compare(other.Position)
}

// OtherCluster reports whether h and other are known to come from different clusters.
func (h Head) OtherCluster(other Head) bool {
	a, b := h.Manifest.Cluster, other.Manifest.Cluster
	return a != "" && b != "" && a != b
}

// Abandons reports whether h's epoch started from a state that lacks other's last commit. Both must come
// from the same cluster.
func (h Head) Abandons(other Head) bool {
	p := other.Position
	if p.Checksum == 0 { // An unrecorded checksum is no evidence of a difference.
		p.Checksum = h.Manifest.Start.Checksum
	}
	return h.Manifest.Epoch > other.Manifest.Epoch && h.Manifest.Left(p)
}

// Is reports whether h is the state at position p. If either lacks a checksum, it compares the epochs instead.
func (h Head) Is(p walstream.Position) bool {
	if h.Position.Checksum == 0 || p.Checksum == 0 {
		return h.Position.Compare(p) == 0
	}
	return h.Position.TXID == p.TXID && h.Position.Checksum == p.Checksum
}

// Manifest returns the manifest of the newest epoch from which the plan was made. It is zero for a Litestream
// replica.
func (p *Plan) Manifest() layout.Epoch {
	if len(p.chain) == 0 {
		return layout.Epoch{}
	}
	return p.chain[0].Manifest
}

// head returns the Head that ranks p among the results of a search for target. A search for a past state
// compares positions only, because a later epoch does not change what the database held at the time.
func (p *Point) head(target Target) Head {
	h := Head{Position: p.Position, Time: p.Time}
	if target.TXID == 0 && target.Time.IsZero() {
		h.Manifest = p.Plan.Manifest()
	}
	return h
}

// Fingerprint identifies the content of one object of a Litestream replica.
type Fingerprint struct {
	Level     layout.Level   `json:"level"`
	Min       walstream.TXID `json:"min"`
	Max       walstream.TXID `json:"max"`
	Directory bool           `json:"directory"` // see [layout.Folder]
	Size      int64          `json:"size"`
	Trailer   string         `json:"trailer"` // the LTX trailer in hex; it includes the object's checksum
}

// fingerprint reads the fingerprint of an object.
func (s *Source) fingerprint(ctx context.Context, step Step) (Fingerprint, error) {
	if step.Size < ltxfile.TrailerSize {
		return Fingerprint{}, objectError(step, fmt.Errorf("%w: %d bytes", ltxfile.ErrTruncated, step.Size))
	}
	o, trailer := opened{step: step}, make([]byte, ltxfile.TrailerSize)
	if err := o.fetch(ctx, s.store, step.Size-ltxfile.TrailerSize, trailer); err != nil {
		return Fingerprint{}, objectError(step, err)
	}
	return Fingerprint{Level: step.Level, Min: step.Min, Max: step.Max, Directory: step.Folder.Directory,
		Size: step.Size, Trailer: fmt.Sprintf("%x", trailer)}, nil
}

// Continues reports whether a Litestream replica still holds the history that an earlier [Head] had the given
// fingerprints of. The first of these objects that still exists decides. If retention has deleted them all,
// there is no evidence and the result is false.
func (t *Trail) Continues(ctx context.Context, fingerprints []Fingerprint) (bool, error) {
	for _, want := range fingerprints {
		step := Step{&Folder{Folder: layout.Folder{Directory: want.Directory}},
			Object{layout.Segment{Level: want.Level, Min: want.Min, Max: want.Max}, want.Size}}
		o, err := t.source.store.Stat(ctx, step.Key())
		if err != nil {
			if err = objectError(step, err); errors.Is(err, ErrMissing) {
				continue
			}
			return false, err
		}
		if o.Size != want.Size {
			return false, nil
		}
		got, err := t.source.fingerprint(ctx, step)
		return got == want, err
	}
	return false, nil
}
