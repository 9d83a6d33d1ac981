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

// Compare returns +1 if h is newer than other, -1 if it is older, and 0 for a tie. Restores and replicas both
// use it to choose among archive destinations.
//
// Within a cluster, a state is older if the other state's epoch has discarded its last commit (see
// [Head.Abandons]). Otherwise the positions decide: the higher epoch wins, and then the higher TXID. Epoch
// numbers of different clusters cannot be compared, so between clusters the more recently created manifest
// wins.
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

// Abandons compares two archived states of a database, and reports whether the last commit in other was lost in
// a failover. That is the case if h has a later epoch that started without the commit. Both states must come
// from the same cluster.
func (h Head) Abandons(other Head) bool {
	p := other.Position
	// Some archives record no database checksum. A missing checksum must not count as a mismatch, so substitute
	// the one that it is about to be compared with.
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

// head converts p to a [Head], so that it can be ranked against what other archive stores can restore.
//
// When restoring the latest state, a commit that was lost in a failover must rank lower. The ranking detects
// such commits from the manifest. When restoring to a given TXID or time, a lost commit is a valid result, so
// head leaves the manifest out.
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

// Continues reports whether a Litestream backup is still the one that [Trail.Head] saw earlier, and has not
// been recreated. Each fingerprint describes one file that the backup had then.
//
// Continues skips files that have since been deleted, and checks that the first remaining file is unchanged. If
// none remains, the result is false.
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
