package promise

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

	"github.com/lsnode/lsnode/walstream/durable"
)

// promiseFile is the file in the data directory that holds the highest candidate epoch that this node has
// accepted. The node has promised to reject all primaries with a lower epoch.
//
// The epoch must be durable before the node responds to the candidate, so every failover waits for the write.
// To make that fast, the file has two fixed-length lines, and the one with the lower epoch is overwritten in
// place. A torn write leaves the other line intact.
//
// Both lines can also hold the longest lease duration that this node may grant. That duration rarely changes.
// When it does, the whole file is replaced.
const (
	promiseFile    = "promise.json"
	promiseVersion = 2 // version 1 was a single object without a checksum
	// raisedVersion is the file format version used when this node may grant longer leases than it is
	// configured for. A restarted node must let its earlier grants expire before it supports a candidate. An
	// older binary would wait only for the configured duration, so this version makes it refuse the file.
	raisedVersion = 3
	promiseLine   = 128
)

// promise is one of the two JSON lines in promise.json. It stores a candidate epoch that this node has accepted
// and, optionally, the longest lease that the node may grant.
type promise struct {
	Version int    `json:"version"`
	Epoch   uint64 `json:"epoch"`
	Sum     uint32 `json:"sum"` // CRC-32 of the epoch's decimal digits

	Lease    time.Duration `json:"lease,omitempty"`
	LeaseSum uint32        `json:"leaseSum,omitempty"` // CRC-32 of the lease's decimal digits
}

// record is the longest lease duration that this node may grant, as stored on disk. The zero value means that
// no duration is stored.
type record struct {
	lease  time.Duration
	raised bool // whether the stored duration exceeds the configured lease duration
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
	path   string
	lines  [2]uint64 // the epoch stored in each of the file's two lines
	record record
	// needsRewrite is set if the two lines of promise.json may disagree on the longest lease that this node may
	// grant. That can happen after a failed write, or after a write by an older binary.
	needsRewrite bool
}

// openPromises reads promise.json from the data directory. A missing file means that this node has not accepted
// any candidate's epoch yet.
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

// storeEpoch durably records a higher epoch, below which this node rejects all primaries. After an error
// the previous epoch is still durable.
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

// setRecord durably stores the longest lease that this node may grant in promise.json. It skips the write if
// the value is already stored. After an error the file holds either the old or the new value.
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
