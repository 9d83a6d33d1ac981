package archiver

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/walstream"
)

// Report is what the Raft state stores about a database's archive: how far archiving has progressed, and which
// expired objects await deletion. It is updated only periodically, so the archive may extend further than the
// report says.
type Report struct {
	// Version is the format version, set by [Report.Encode]. Older reports omit it.
	Version  int                `json:"v,omitempty"`
	Epoch    walstream.Epoch    `json:"epoch"`    // epoch of the archive folder that holds TXID
	TXID     walstream.TXID     `json:"txid"`     // last archived transaction
	Checksum walstream.Checksum `json:"checksum"` // database checksum at TXID
	Time     time.Time          `json:"time"`     // commit time of TXID
	// when the newest snapshot was created; zero if that is unknown
	Snapshot time.Time `json:"snapshot,omitzero"`
	// SnapshotTag identifies the version of the snapshot that last passed a check, so that the next primary notices an
	// overwritten one. It is opaque, and empty if the version is unknown. A new tag alone causes no Raft write.
	SnapshotTag string `json:"snapshot_tag,omitempty"`
	// The Keep field is the TXID of a requested restore point that is not archived yet, or 0. A segment must
	// end at this transaction, because a restore cannot stop in the middle of a segment.
	Keep    walstream.TXID `json:"keep,omitzero"`
	Deletes []Range        `json:"deletes,omitempty"` // expired objects that are scheduled for deletion
	Proven  Proof          `json:"proven,omitzero"`   // the last successful restorability check
	Tested  Proof          `json:"tested,omitzero"`   // the last successful test restore
	// Unreadable is true if a disaster recovery could not restore the database from this archive, and nothing has been
	// archived since. TXID is then zero, and the next upload is a snapshot.
	Unreadable bool `json:"unreadable,omitempty"`
	// Abandoned is the last result of [Config.Unaccepted], so that the next primary retains the same epochs.
	Abandoned []walstream.Epoch `json:"abandoned,omitempty"`
}

// Range identifies a set of expired objects in one epoch's archive folder. The set is either the entire folder,
// or the objects of one compaction level up to a given transaction. Ranges are comparable.
type Range struct {
	Epoch walstream.Epoch `json:"epoch"` // epoch of the archive folder that holds the objects
	Level layout.Level    `json:"level"`
	Max   walstream.TXID  `json:"max"`
	At    time.Time       `json:"at"` // when the archiver decided to delete these objects
	// The Folder field is true if the range covers an epoch's entire archive folder, including its manifest.
	// Level and Max are then zero.
	Folder bool `json:"folder,omitempty"`
}

// covers reports whether r includes every object of o.
func (r Range) covers(o Range) bool {
	return r.Epoch == o.Epoch && (r.Folder || !o.Folder && r.Level == o.Level && r.Max >= o.Max)
}

// The archiver saves its progress in the Raft state as a Report. This method returns true if the new Report o
// differs so little from r that saving o is not worth a Raft write.
func (r Report) same(o Report) bool {
	return r.Epoch == o.Epoch && r.TXID == o.TXID && r.Checksum == o.Checksum && r.Snapshot.Equal(o.Snapshot) &&
		slices.Equal(r.Deletes, o.Deletes) && slices.Equal(r.Abandoned, o.Abandoned) &&
		!o.Proven.worthReporting(r.Proven) && !o.Tested.worthReporting(r.Tested)
}

// routineAfter reports whether r has no news of an epoch, a snapshot or a test restore that the last report lacks.
func (r Report) routineAfter(last Report) bool {
	return r.Epoch == last.Epoch && r.Snapshot.Equal(last.Snapshot) && !r.Tested.worthReporting(last.Tested)
}

// Encode returns the report as it is stored in the Raft state.
func (r Report) Encode() (json.RawMessage, error) {
	r.Version = reportVersion
	b, err := json.Marshal(r)
	if err != nil {
		return nil, fmt.Errorf("encode archive report: %w", err)
	}
	return b, nil
}

// reportVersion is the current format version of a report.
const reportVersion = 1

// ParseReport is the inverse of [Report.Encode]. Empty input yields the zero report. The error wraps
// [layout.ErrVersion] if the report's format is newer than this binary supports.
func ParseReport(b json.RawMessage) (Report, error) {
	var r Report
	if len(b) == 0 {
		return r, nil
	}
	var head struct {
		Version int `json:"v"`
	}
	// Decode only the version first, because a later format may have changed the other fields.
	if err := json.Unmarshal(b, &head); err != nil {
		return Report{}, fmt.Errorf("decode archive report: %w", err)
	}
	if head.Version > reportVersion {
		return Report{}, fmt.Errorf("decode archive report: %w: found version %d, this binary supports %d; upgrade this node",
			layout.ErrVersion, head.Version, reportVersion)
	}
	if err := json.Unmarshal(b, &r); err != nil {
		return Report{}, fmt.Errorf("decode archive report: %w", err)
	}
	r.Version = 0 // the version matters only in the encoded form
	return r, nil
}
