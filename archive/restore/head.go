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
	// Manifest is the manifest of the newest epoch. It names the cluster and the position at which that epoch
	// started. It is zero for a Litestream replica.
	Manifest layout.Epoch
	// Position is that of the last archived transaction. Its checksum is zero if the archive records none, and
	// its epoch is zero in a Litestream replica.
	Position walstream.Position
	Time     time.Time // commit time at Position; zero if the archive has no metadata for it, as in a Litestream replica
	// Fingerprints identify the history of a Litestream replica, which records neither a cluster nor database
	// checksums. They describe its last object and its newest snapshot, in that order.
	Fingerprints []Fingerprint
}

// Compare returns +1 if h is newer than other, -1 if it is older, and 0 for a tie. Restores and replicas both
// use it to choose among destinations.
//
// Within a cluster, a state is older if the other state's epoch has discarded its last commit (see
// [Head.Abandons]). Otherwise the higher epoch wins, and then the higher TXID. Epoch numbers of different
// clusters cannot be compared, so between clusters the more recently created manifest wins.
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

// Abandons reports whether h has a later epoch than other, and that epoch started without other's last
// commit. Both must come from the same cluster.
func (h Head) Abandons(other Head) bool {
	p := other.Position
	if p.Checksum == 0 { // The checksum of other is unknown. Assume that it matches, so that only the epoch and TXID decide.
		p.Checksum = h.Manifest.Start.Checksum
	}
	return h.Manifest.Epoch > other.Manifest.Epoch && h.Manifest.Left(p)
}

// Is reports whether h is at position p, by comparing TXIDs and checksums. If either checksum is unknown, it
// compares TXIDs and epochs instead.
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

// head returns the Head by which p is compared with the restore points of other destinations. If target is a
// past TXID or time, the Head has no manifest, so only positions are compared. A later epoch does not change
// what the database held in the past.
func (p *Point) head(target Target) Head {
	h := Head{Position: p.Position, Time: p.Time}
	if target.TXID == 0 && target.Time.IsZero() {
		h.Manifest = p.Plan.Manifest()
	}
	return h
}

// Fingerprint identifies the content of one object of a Litestream replica.
type Fingerprint struct {
	Level layout.Level   `json:"level"`
	Min   walstream.TXID `json:"min"`
	Max   walstream.TXID `json:"max"`
	// Directory is true if the object's key has the layout of a local directory, and false for that of S3. See
	// [layout.Folder].
	Directory bool   `json:"directory"`
	Size      int64  `json:"size"`
	Trailer   string `json:"trailer"` // the LTX trailer in hex; it includes the object's checksum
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

// Continues reports whether a Litestream replica still holds the same history as when the fingerprints were
// taken by [Trail.Head]. It finds the first fingerprinted object that still exists and checks that it is
// unchanged. If retention has deleted them all, the result is false.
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
