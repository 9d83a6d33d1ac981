package consensus

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// Keys that Raft uses in its stable store. To record a vote, Raft writes keyVoteTerm and then keyCandidate,
// with no other write in between.
const (
	keyTerm      = "CurrentTerm"
	keyVoteTerm  = "LastVoteTerm"
	keyCandidate = "LastVoteCand"
)

const (
	ballotFile     = "ballot.json"
	ballotVersion  = 1
	ballotLineSize = 1024
)

// ballot holds this node's current term and its last vote.
type ballot struct {
	Version   int    `json:"version"`
	Sequence  uint64 `json:"sequence"`
	Term      uint64 `json:"term"`
	VoteTerm  uint64 `json:"vote_term"`
	Candidate []byte `json:"candidate"`
	Sum       uint32 `json:"sum"` // CRC-32 of this JSON encoding with Sum set to 0
}

func (b ballot) line() ([]byte, error) {
	b.Version, b.Sum = ballotVersion, 0
	text, err := json.Marshal(b)
	if err == nil {
		b.Sum = crc32.ChecksumIEEE(text)
		text, err = json.Marshal(b)
	}
	if err != nil {
		return nil, fmt.Errorf("encode ballot: %w", err)
	}
	return text, nil
}

// parseBallot decodes one line of the ballot file. ok is false if the line is torn or empty.
func parseBallot(line []byte) (b ballot, ok bool, err error) {
	if json.Unmarshal(line, &b) != nil {
		return ballot{}, false, nil
	}
	if b.Version < 1 {
		return ballot{}, false, fmt.Errorf("file is damaged: invalid format version %d", b.Version)
	}
	if b.Version != ballotVersion {
		return ballot{}, false, fmt.Errorf("written by a newer lsnode (format version %d, supported up to %d); upgrade this node",
			b.Version, ballotVersion)
	}
	again, err := b.line()
	return b, bytes.Equal(again, bytes.TrimRight(line, " \n")), err
}

// The ballots type stores Raft's term and vote with one fsync per update. Every failover waits for these
// writes, and the bbolt log store would need up to six fsyncs. It is not safe for concurrent use.
//
// The file has two lines. Each update overwrites the older line, so a torn write leaves the other intact.
//
// [Recover] stores its raised term in the log store, so newer values there take precedence at startup.
type ballots struct {
	store   *raftboltdb.BoltStore
	path    string
	current ballot
	// pendingVoteTerm buffers the term of a vote until Raft also supplies the candidate, so that one disk write
	// stores both.
	pendingVoteTerm uint64
}

var _ raft.StableStore = (*ballots)(nil)

func openBallots(dir string, store *raftboltdb.BoltStore) (*ballots, error) {
	b := &ballots{store: store, path: filepath.Join(dir, ballotFile)}
	if err := b.read(); err != nil {
		return nil, fmt.Errorf("read %s: %w", b.path, err)
	}
	stored, err := b.stored()
	if err != nil {
		return nil, fmt.Errorf("read term and vote: %w", err)
	}
	b.current.Term = max(b.current.Term, stored.Term)
	if stored.VoteTerm > b.current.VoteTerm {
		b.current.VoteTerm, b.current.Candidate = stored.VoteTerm, stored.Candidate
	}
	return b, nil
}

func (b *ballots) read() error {
	text, err := os.ReadFile(b.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	valid := false
	for i := range 2 {
		one, ok, err := parseBallot(durable.Line(text, ballotLineSize, i))
		if err != nil {
			return err
		}
		if ok && (!valid || one.Sequence > b.current.Sequence) {
			b.current, valid = one, true
		}
	}
	if !valid {
		return errors.New("file is damaged and contains no valid record")
	}
	return nil
}

// stored returns the term and vote from the bbolt log store.
func (b *ballots) stored() (s ballot, err error) {
	absent := func(err error) error {
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return nil
		}
		return err
	}
	var errs [3]error
	s.Term, errs[0] = b.store.GetUint64([]byte(keyTerm))
	s.VoteTerm, errs[1] = b.store.GetUint64([]byte(keyVoteTerm))
	s.Candidate, errs[2] = b.store.Get([]byte(keyCandidate))
	return s, errors.Join(absent(errs[0]), absent(errs[1]), absent(errs[2]))
}

// forgetBootstrap resets the Raft term to zero, to undo a bootstrap that crashed between writing the term and
// writing the first log entry. Raft treats a node with a term as a cluster member, so the node would otherwise
// wait forever.
//
// Call it only if there is no log entry or snapshot. A node that has ever voted keeps its term, so the reset
// cannot cause a second vote in one term.
func (b *ballots) forgetBootstrap() {
	if b.current.VoteTerm == 0 && b.current.Candidate == nil {
		b.current.Term = 0
	}
}

// write durably stores a new term and vote. If it fails, the previous values remain intact.
func (b *ballots) write(next ballot) error {
	next.Sequence = b.current.Sequence + 1
	var lines [2][]byte
	for _, one := range []ballot{b.current, next} {
		line, err := one.line()
		if err != nil {
			return err
		}
		lines[one.Sequence%2] = line
	}
	if err := durable.WriteLine(b.path, lines, ballotLineSize, int(next.Sequence%2)); err != nil {
		return fmt.Errorf("write term and vote: %w", err)
	}
	b.current = next
	return nil
}

// Set implements [raft.StableStore].
func (b *ballots) Set(key, value []byte) error {
	if string(key) != keyCandidate {
		return b.store.Set(key, value)
	}
	next := b.current
	next.VoteTerm, next.Candidate = b.pendingVoteTerm, value
	return b.write(next)
}

// Get implements [raft.StableStore].
func (b *ballots) Get(key []byte) ([]byte, error) {
	if string(key) != keyCandidate {
		return b.store.Get(key)
	}
	return b.current.Candidate, nil
}

// SetUint64 implements [raft.StableStore]. Raft records a vote in two calls: SetUint64 with the term, then Set
// with the candidate. The first call only keeps the term in memory, and the second writes both to disk. That is
// safe because Raft grants the vote only after both calls.
func (b *ballots) SetUint64(key []byte, value uint64) error {
	switch string(key) {
	case keyVoteTerm:
		b.pendingVoteTerm = value
		return nil
	case keyTerm:
		next := b.current
		next.Term = value
		return b.write(next)
	}
	return b.store.SetUint64(key, value)
}

// GetUint64 implements [raft.StableStore].
func (b *ballots) GetUint64(key []byte) (uint64, error) {
	switch string(key) {
	case keyVoteTerm:
		return b.current.VoteTerm, nil
	case keyTerm:
		return b.current.Term, nil
	}
	return b.store.GetUint64(key)
}
