package leasing

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// promiseFile names the file in the data directory that stores a minimum epoch. When this node votes for a
// candidate for primary, it promises to reject all epochs below the candidate's.
//
// The promise must be on disk before the vote is sent, so every failover waits for the write. For speed, the
// file is updated in place. Updates alternate between two fixed-length lines, so a torn write leaves one line
// intact.
//
// The file can also store a maximum lease duration, so that a restarted node knows how long to wait for old
// leases to expire. Changing that value is rare, and replaces the whole file.
const (
	promiseFile = "promise.json"
	// promiseVersion is the normal file format: two lines of JSON, each with a checksum. Version 1 had a single
	// JSON object and no checksum.
	promiseVersion = 2
	// raisedVersion is the file format used while this node's maximum lease duration exceeds the configured
	// duration, as on a slow network.
	//
	// Older binaries refuse to load this format. They do not know the raised maximum, so they could help elect
	// a new primary while an earlier lease is still valid.
	raisedVersion = 3
	promiseLine   = 128
)

// The promise type is one line of promise.json. It stores this node's promise to reject primaries below a given
// epoch. It may also store a maximum lease duration, so that a restarted node knows how long to wait for old
// leases to expire.
//
// The file has two lines that are overwritten in turn, so a torn write leaves one intact.
type promise struct {
	Version int    `json:"version"`
	Epoch   uint64 `json:"epoch"`
	Sum     uint32 `json:"sum"` // CRC-32 of the epoch's decimal digits

	Lease    time.Duration `json:"lease,omitempty"`
	LeaseSum uint32        `json:"leaseSum,omitempty"` // CRC-32 of the lease's decimal digits
}

// The record type holds the maximum lease duration that this node may grant to a primary. The maximum is saved
// to disk, so that a restarted node knows how long to wait for old leases to expire. The zero value means that
// none is saved.
type record struct {
	lease  time.Duration
	raised bool // true if the lease field is longer than this node's configured lease duration
}

func newPromise(epoch uint64, r record) promise {
	p := promise{Version: promiseVersion, Epoch: epoch, Sum: crc32.ChecksumIEEE(strconv.AppendUint(nil, epoch, 10))}
	if r.lease > 0 {
		p.Lease, p.LeaseSum = r.lease, crc32.ChecksumIEEE(strconv.AppendInt(nil, int64(r.lease), 10))
	}
	if r.raised {
		p.Version = raisedVersion
	}
	return p
}

func (p promise) record() record { return record{lease: p.Lease, raised: p.Version == raisedVersion} }

// promises is the in-memory state of promise.json, the file that stores the highest candidate epoch that this
// node has accepted. It is not safe for concurrent use.
type promises struct {
	path string
	// lines holds the epoch on each line of promise.json. The file has two lines that are overwritten in turn,
	// so that a torn write leaves one intact.
	lines  [2]uint64
	record record
	// needsRewrite is set when promise.json may hold a different maximum lease duration than p.record, for
	// example after a failed write. It forces setRecord to write the file even if the value seems unchanged.
	needsRewrite bool
}

// openPromises reads promise.json, the file in dataDir that stores the highest epoch in which this node has
// voted for a primary. A missing file is not an error: it means that the node has never cast such a vote.
func openPromises(dataDir string) (*promises, error) {
	p := &promises{path: filepath.Join(dataDir, promiseFile)}
	text, err := os.ReadFile(p.path)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read promise: %w", err)
	}
	if err := p.parse(text); err != nil {
		return nil, fmt.Errorf("read promise %s: %w", p.path, err)
	}
	return p, nil
}

func (p *promises) parse(text []byte) error {
	var one promise
	if err := json.Unmarshal(text, &one); err == nil && one.Version == 1 {
		p.lines[0] = one.Epoch
		return nil
	}
	valid := false
	for i := range p.lines {
		var one promise
		switch err := json.Unmarshal(durable.Line(text, promiseLine, i), &one); {
		case err != nil:
		case one.Version != promiseVersion && one.Version != raisedVersion:
			return fmt.Errorf("written by a newer lsnode (format version %d, supported up to %d); upgrade this node", one.Version,
				raisedVersion)
		case one == newPromise(one.Epoch, one.record()):
			p.needsRewrite = valid && one.record() != p.record
			if one.Lease >= p.record.lease {
				p.record = one.record()
			}
			p.lines[i], valid = one.Epoch, true
		}
	}
	if !valid {
		return errors.New("file is damaged and contains no valid record")
	}
	return nil
}

// highest returns the highest promised epoch.
func (p *promises) highest() uint64 { return max(p.lines[0], p.lines[1]) }

// storeEpoch saves a new, higher minimum epoch to disk. This node rejects any primary with a lower epoch. A
// failed write does not damage the epoch that was saved before.
func (p *promises) storeEpoch(epoch uint64) error {
	i := 0
	if p.lines[1] < p.lines[0] {
		i = 1
	}
	epochs := p.lines
	epochs[i] = epoch
	lines, err := encodeLines(epochs, p.record)
	if err != nil {
		return fmt.Errorf("save promise: %w", err)
	}
	if err := durable.WriteLine(p.path, lines, promiseLine, i); err != nil {
		return fmt.Errorf("save promise: %w", err)
	}
	p.lines = epochs
	return nil
}

// setRecord durably updates promise.json with the longest lease duration that this node may grant. It skips the
// write if the value is already stored. After an error the file holds either the old or the new value.
func (p *promises) setRecord(r record) error {
	if r == p.record && !p.needsRewrite {
		return nil
	}
	lines, err := encodeLines(p.lines, r)
	if err == nil {
		text := fmt.Appendf(nil, "%-*s\n%-*s\n", promiseLine-1, lines[0], promiseLine-1, lines[1])
		err = durable.WriteFile(p.path, text, 0o600)
	}
	if p.needsRewrite = err != nil; p.needsRewrite {
		return fmt.Errorf("record the longest lease in %s: %w", p.path, err)
	}
	p.record = r
	return nil
}

func encodeLines(epochs [2]uint64, r record) (lines [2][]byte, err error) {
	for i, epoch := range epochs {
		if lines[i], err = json.Marshal(newPromise(epoch, r)); err != nil {
			return lines, err
		}
	}
	return lines, nil
}
