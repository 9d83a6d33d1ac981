package layout

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"strconv"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Version is the version of the manifests and of the metadata that are written.
const Version = 1

// MaxManifest bounds a manifest, so that no reader makes room for more.
const MaxManifest = 64 << 10

// What a manifest can be refused for.
var (
	ErrVersion  = errors.New("written by a version of lsnode that this one does not know")
	ErrManifest = errors.New("manifest is not what an lsnode wrote")
)

// ClusterKey is the key of the object that says whose archive it is.
const ClusterKey = "cluster.json"

// Epoch is the manifest of an epoch's folder, epoch.json: written once, before
// the folder's first segment.
type Epoch struct {
	Version  int             `json:"version"`
	Cluster  string          `json:"cluster"` // ID
	Database string          `json:"database"`
	Epoch    walstream.Epoch `json:"epoch"`
	Node     string          `json:"node"` // ID of the primary
	Created  time.Time       `json:"created"`
	PageSize uint32          `json:"pageSize"`

	// Parent is the epoch whose folder comes before, and counts up to and with
	// transaction Branch of content BranchChecksum: the end of one of its segments.
	// This folder's segments begin with Branch+1. Zero: there is none, and the
	// folder begins with a snapshot.
	Parent         walstream.Epoch    `json:"parent"`
	Branch         walstream.TXID     `json:"branch"`
	BranchChecksum walstream.Checksum `json:"branchChecksum"`
	// Start is where the primary's term began: the last position of the epochs before it that counts.
	Start walstream.Position `json:"start"`
}

// Left tells whether a position is one that the epoch did not go on from: commits that the history of the
// database does not have any more. False also where the manifest does not say.
func (e Epoch) Left(p walstream.Position) bool {
	s := e.Start
	return p.Epoch < e.Epoch && !s.IsZero() &&
		(p.Compare(s) > 0 || p.TXID > s.TXID || p.TXID == s.TXID && p.Checksum != s.Checksum)
}

// storedEpoch is a manifest as it is stored: with the CRC-32C of its JSON without
// blanks.
type storedEpoch struct {
	Epoch
	Sum string `json:"crc32c"`
}

// Encode returns the manifest as it is stored.
func (e Epoch) Encode() ([]byte, error) {
	compact, err := json.Marshal(e)
	if err != nil {
		return nil, fmt.Errorf("encode manifest: %w", err)
	}
	b, err := json.MarshalIndent(storedEpoch{e, sumText(compact)}, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode manifest: %w", err)
	}
	return append(b, '\n'), nil
}

func sumText(b []byte) string {
	return fmt.Sprintf("%08x", crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
}

// DecodeEpoch is the inverse of [Epoch.Encode], for the folder that it was found
// in. Errors wrap [ErrVersion] or [ErrManifest], which is also said of a manifest
// of which a single bit was altered.
func DecodeEpoch(b []byte, database string, epoch walstream.Epoch) (Epoch, error) {
	var e Epoch
	if err := json.Unmarshal(b, &e); err != nil {
		return Epoch{}, fmt.Errorf("decode epoch.json: %w: %w", ErrManifest, err)
	}
	switch {
	case e.Version > Version:
		return Epoch{}, fmt.Errorf("decode epoch.json: %w: version is %d, this program knows %d: upgrade this node",
			ErrVersion, e.Version, Version)
	case e.Version < 1, e.Database != database, e.Epoch != epoch, e.Parent >= e.Epoch, (e.Parent == 0) != (e.Branch == 0):
		return Epoch{}, fmt.Errorf("decode epoch.json: %w: it says database %q, epoch %s, parent %s, branch %s", ErrManifest,
			e.Database, e.Epoch, e.Parent, e.Branch)
	}
	if again, err := e.Encode(); err != nil || !bytes.Equal(again, b) {
		return Epoch{}, fmt.Errorf("decode epoch.json: %w: it was altered", ErrManifest)
	}
	return e, nil
}

// metaNode and metaFile are kept with a manifest, not in it: a program that does not know
// them would take the manifest for one that was altered.
const (
	metaNode = "lsnode-node-name"
	metaFile = "lsnode-file-name"
)

// ManifestMeta is what is kept with a manifest: the primary's name, for people, and how the database's
// file is called. What is empty is left out.
func ManifestMeta(node, file string) store.Meta {
	m := store.Meta{metaNode: node, metaFile: file}
	maps.DeleteFunc(m, func(_, value string) bool { return value == "" })
	return m
}

// FileName returns how the database's file was called, or "".
func FileName(m store.Meta) string { return m[metaFile] }

// NodeName returns the name that is kept with a manifest, or "".
func NodeName(m store.Meta) string { return m[metaNode] }

// Contents is what is recorded with a segment beside its pages: as metadata on
// S3, in a file beside it in a directory.
type Contents struct {
	Epoch walstream.Epoch    // in whose log the last transaction is
	Pre   walstream.Checksum // of the database before it; zero in a snapshot
	Post  walstream.Checksum // of the database after it
	Time  time.Time          // of the newest commit in it
	// Sum is the CRC-32C of the object's bytes. The checksum inside a segment
	// covers what its pages hold, not how they are compressed: this one tells
	// every altered byte.
	Sum uint32
}

const (
	metaEpoch = "lsnode-epoch"
	metaPre   = "lsnode-pre"
	metaPost  = "lsnode-post"
	metaSum   = "lsnode-crc32c"
	metaMeta  = "lsnode-meta-crc32c" // of the other values
)

// Meta returns the contents as a store keeps them.
func (c Contents) Meta() store.Meta {
	m := store.Meta{
		metaEpoch: c.Epoch.String(), metaPre: c.Pre.String(), metaPost: c.Post.String(),
		metaSum:        fmt.Sprintf("%08x", c.Sum),
		store.MetaTime: c.Time.UTC().Format(time.RFC3339Nano),
	}
	m[metaMeta] = sumMeta(m)
	return m
}

// Recorded tells whether it is known what was recorded. A segment carries the time in
// itself, and its folder tells the epoch; the checksums are in the metadata alone.
func (c Contents) Recorded() bool { return c.Post != 0 }

// Lost tells whether an object has nothing of the metadata that an lsnode gives to a
// segment: ordinary tools leave it behind when they copy an archive.
func Lost(m store.Meta) bool {
	for _, key := range []string{metaEpoch, metaPre, metaPost, metaSum, metaMeta} {
		if _, ok := m[key]; ok {
			return false
		}
	}
	return true
}

// sumMeta returns the CRC-32C of the values, so that none is altered unseen.
func sumMeta(m store.Meta) string {
	return sumText([]byte(m[metaEpoch] + " " + m[metaPre] + " " + m[metaPost] + " " + m[metaSum] + " " + m[store.MetaTime]))
}

// ParseContents is the inverse of [Contents.Meta]. Errors wrap [ErrManifest]: also
// for what lsnode did not write, as in a Litestream replica.
func ParseContents(m store.Meta) (c Contents, err error) {
	fail := func(err error) (Contents, error) {
		return Contents{}, fmt.Errorf("read metadata of segment: %w: %w", ErrManifest, err)
	}
	if m[metaMeta] != sumMeta(m) {
		return fail(errors.New("it was altered, or is not of an lsnode"))
	}
	if c.Epoch, err = walstream.ParseEpoch(m[metaEpoch]); err != nil {
		return fail(err)
	}
	if c.Pre, err = walstream.ParseChecksum(m[metaPre]); err != nil {
		return fail(err)
	}
	if c.Post, err = walstream.ParseChecksum(m[metaPost]); err != nil {
		return fail(err)
	}
	sum, err := strconv.ParseUint(m[metaSum], 16, 32)
	if err != nil {
		return fail(err)
	}
	c.Sum = uint32(sum)
	if c.Time, err = time.Parse(time.RFC3339Nano, m[store.MetaTime]); err != nil {
		return fail(err)
	}
	return c, nil
}
