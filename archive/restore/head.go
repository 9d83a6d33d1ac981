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
	// The Manifest field describes the archive's newest epoch: its cluster and the position at which it
	// started. The field is zero in two cases: the archive is a Litestream backup, or the restore targets an
	// explicit TXID or time.
	Manifest layout.Epoch
	// Position is the position of the last archived transaction. Its checksum is zero if the archive records
	// none. Its epoch is zero in a Litestream replica.
	Position walstream.Position
	Time     time.Time // commit time at Position; zero if the archive has no metadata for it, as in a Litestream replica
	// The Fingerprints field is set only for a Litestream backup. Such a backup has no cluster ID or database
	// checksums, so fingerprints of its files serve to detect its replacement. The first describes the file
	// with the newest transaction. The second, if present, describes the newest snapshot.
	Fingerprints []Fingerprint
	// Incarnation is the database that the state belongs to, among those that have had the name.
	Incarnation layout.Incarnation
}

// Compare ranks two archived states of a database. It returns +1 if h is newer, -1 if h is older, and 0 for a
// tie.
//
// Within a cluster, the last commits are compared by epoch and then by TXID. There is one exception: a commit
// that was lost in a failover ranks below any state from after that failover.
//
// Epoch numbers of different clusters are not comparable. Such states are ranked by the creation time of their
// newest epoch's manifest, and the later time wins.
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

// The Abandons method takes two archived states of the same cluster. It reports whether h comes after a
// failover that discarded the last commit of the other state.
func (h Head) Abandons(other Head) bool {
	p := other.Position
	// Some archives record no database checksum. The Manifest.Left call below compares the other state's
	// checksum with the checksum at the start of h's epoch. Fill in a missing checksum with that value, so that
	// it does not count as a mismatch.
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

// This method converts restore point p to a [Head], the form in which points from different archive
// destinations are ranked.
//
// The result normally includes the epoch's manifest, which records where the last failover took over. The
// ranking uses it to penalize commits lost in that failover. A restore to an explicit TXID or time may want
// such commits, so the manifest is omitted for those targets.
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
	// The Directory field is true if the file's name follows Litestream's layout for file systems
	// ("ltx/0/..."). It is false for Litestream's layout on S3 ("0000/..."). See [layout.Folder].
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

// The Continues method reports whether the store still holds the same Litestream backup as at an earlier
// [Trail.Head] call, which returned the fingerprints.
//
// One unchanged file is enough to identify the backup. The method therefore compares only the first
// fingerprinted file that still exists. If all have been deleted, the result is false.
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
