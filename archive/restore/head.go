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

// Head is the newest state of a database in one archive destination. It also identifies the history that the
// state belongs to.
type Head struct {
	// Manifest is the manifest of the newest epoch. It names the cluster and the position at which that epoch
	// started. It is zero for a Litestream replica.
	Manifest layout.Epoch
	// Position is the position of the last archived transaction. Its checksum is zero if the archive records
	// none. Its epoch is zero in a Litestream replica.
	Position walstream.Position
	Time     time.Time // commit time at Position; zero if the archive has no metadata for it, as in a Litestream replica
	// Fingerprints are set only for a Litestream backup. Such a backup has no cluster ID and no database
	// checksums, so it is recognized by its files instead. The first fingerprint describes its last file. The
	// second, if present, describes its newest snapshot.
	Fingerprints []Fingerprint
}

// Compare ranks two archived states of a database. It returns +1 if h is newer, -1 if h is older, and 0 for a
// tie.
//
// Within a cluster, the higher epoch wins, and then the higher TXID. However, a state whose last commit was
// lost in a failover ranks below a state from after that failover.
//
// Epochs of different clusters are not comparable, so the cluster that began archiving its latest epoch more
// recently wins.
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

// The Abandons method reports whether h comes from after a failover that discarded the argument's last commit.
// Both archived states must be from the same cluster.
func (h Head) Abandons(other Head) bool {
	p := other.Position
	// Some archives record no database checksum. Fill in the expected value, so that a missing checksum does
	// not count as a mismatch.
	if p.Checksum == 0 {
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

// Manifest returns the manifest (epoch.json) of the newest epoch on the plan's timeline. It is zero for a
// Litestream replica.
func (p *Plan) Manifest() layout.Epoch {
	if len(p.chain) == 0 {
		return layout.Epoch{}
	}
	return p.chain[0].Manifest
}

// The head method converts p to a [Head], so that restore points from different archive destinations can be
// compared.
//
// The manifest is included only for a restore of the latest state. It makes the comparison penalize commits
// lost in a failover, which are valid results for an explicit TXID or time.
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
	// Directory says which form the object's key has. It is true for file system paths such as "ltx/0/", and
	// false for S3 keys such as "0000/". See [layout.Folder].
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

// The Continues method checks that a Litestream backup has not been replaced. It takes fingerprints of files
// that the backup had earlier, as returned by [Trail.Head]. It returns true if the first of those files that
// still exists is unchanged. It returns false if they have all been deleted.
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
