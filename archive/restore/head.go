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
	// The Manifest field describes the newest epoch: its cluster and the position at which it started. It is
	// zero for a Litestream replica, and in a Head built for a restore to an explicit TXID or time.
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
// Within a cluster, the last commits are compared by epoch and then by TXID. There is one exception. If a
// failover discarded one state's last commit, a state from after that failover wins even with a lower TXID.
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

// Head.Abandons compares two archived states of the same cluster. It returns true if a failover discarded the
// argument's last commit, and the receiver is from after that failover.
func (h Head) Abandons(other Head) bool {
	p := other.Position
	// Some archives record no database checksum. Left compares p with h.Manifest.Start, so copy the checksum
	// from there. A missing checksum then does not count as a mismatch.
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

// Point.head converts p to a [Head], so that restore points from different archive destinations can be
// compared.
//
// If the Head has a manifest, the comparison ranks commits lost in a failover lower. A restore to an explicit
// TXID or time may want such commits, so the manifest is omitted for those targets.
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
	// Litestream names its files differently on a file system ("ltx/0/...") and on S3 ("0000/..."). The
	// Directory field is true if the fingerprinted file has the first form. See [layout.Folder].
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

// Trail.Continues reports whether a Litestream backup is still the same one, given fingerprints of its files
// from an earlier [Trail.Head] call.
//
// Deleted files are skipped. The first remaining file decides: the result is true if that file is unchanged. If
// no file remains, nothing identifies the backup, and the result is false.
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
