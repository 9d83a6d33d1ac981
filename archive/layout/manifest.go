package layout

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Version is the current format version of the manifests epoch.json and cluster.json.
const Version = 1

// MaxManifest is the maximum size of a manifest in bytes. It limits the memory that readers allocate.
const MaxManifest = 64 << 10

// Errors for manifests and segment metadata that cannot be decoded.
var (
	ErrVersion  = errors.New("written by an unsupported version of lsnode")
	ErrManifest = errors.New("invalid manifest")
)

// ClusterKey is the key of the object that identifies the archive's owner.
const ClusterKey = "cluster.json"

// RetentionKey is the key of the object that records the archive's retention. It is separate from [ClusterKey],
// because older primaries drop the fields that they do not know when they rewrite that object.
const RetentionKey = "lsnode-retention.json"

// TasksKey is the key of the object that records which commands of "lsnode once" have run.
const TasksKey = "lsnode-tasks.json.gz"

// Epoch is epoch.json, the manifest of an epoch's folder. It is written before the folder's first segment,
// and its content never changes.
type Epoch struct {
	Version  int             `json:"version"`
	Cluster  string          `json:"cluster"` // cluster ID
	Database string          `json:"database"`
	Epoch    walstream.Epoch `json:"epoch"`
	Node     string          `json:"node"` // ID of the primary
	Created  time.Time       `json:"created"`
	// PageSize is the page size of the folder's first object, or zero. A later snapshot can change the size, so
	// readers take it from the objects' headers.
	PageSize uint32 `json:"pageSize"`

	// These fields link this epoch's archive to an earlier one. For example, Parent 2 and Branch 7 mean that a
	// restore reads epoch 2 up to TXID 7, and then continues here. BranchChecksum is the database checksum at
	// that TXID.
	//
	// If Parent is zero, this epoch's archive starts with a snapshot instead.
	Parent         walstream.Epoch    `json:"parent"`
	Branch         walstream.TXID     `json:"branch"`
	BranchChecksum walstream.Checksum `json:"branchChecksum"`
	// Start is the database's position when this epoch's primary took over. Commits of earlier epochs beyond
	// Start are not part of this epoch's history.
	Start walstream.Position `json:"start"`
}

// This method reports whether the commit at position p was lost in a failover.
//
// The primary of epoch e took over at position e.Start. A commit from an earlier epoch was lost if it is past
// that position or conflicts with it. The result is false if e.Start is unknown.
func (e Epoch) Left(p walstream.Position) bool {
	s := e.Start
	return p.Epoch < e.Epoch && !s.IsZero() &&
		(p.Compare(s) > 0 || p.TXID > s.TXID || p.TXID == s.TXID && p.Checksum != s.Checksum)
}

// storedEpoch is the stored form of a manifest. It adds the CRC-32C of the manifest's compact JSON
// encoding.
type storedEpoch struct {
	Epoch
	Sum string `json:"crc32c"`
}

// Encode returns the stored form of the manifest.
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

// DecodeEpoch is the inverse of [Epoch.Encode]. database and epoch identify the folder in which the
// manifest was found. Errors wrap [ErrVersion] or [ErrManifest]. Even a single flipped bit is detected.
func DecodeEpoch(b []byte, database string, epoch walstream.Epoch) (Epoch, error) {
	var e Epoch
	if err := json.Unmarshal(b, &e); err != nil {
		return Epoch{}, fmt.Errorf("decode epoch.json: %w: %w", ErrManifest, err)
	}
	switch {
	case e.Version > Version:
		return Epoch{}, fmt.Errorf("decode epoch.json: %w: found version %d, this binary supports %d; upgrade this node",
			ErrVersion, e.Version, Version)
	case e.Version < 1, e.Database != database, e.Epoch != epoch, e.Parent >= e.Epoch, (e.Parent == 0) != (e.Branch == 0):
		return Epoch{}, fmt.Errorf("decode epoch.json: %w: database %q, epoch %s, parent %s, branch %s", ErrManifest,
			e.Database, e.Epoch, e.Parent, e.Branch)
	}
	if again, err := e.Encode(); err != nil || !bytes.Equal(again, b) {
		return Epoch{}, fmt.Errorf("decode epoch.json: %w: checksum mismatch", ErrManifest)
	}
	return e, nil
}

// These object metadata keys attach the primary's display name and the database's file name to epoch.json. The
// two values are not in the JSON body, because older lsnode versions reject unknown fields there.
const (
	metaNode = "lsnode-node-name"
	metaFile = "lsnode-file-name"
)

// ManifestMeta returns the object metadata for a manifest: the primary's display name and the name of the
// database file. Empty values are omitted.
func ManifestMeta(node, file string) store.Meta {
	m := store.Meta{metaNode: node, metaFile: file}
	maps.DeleteFunc(m, func(_, value string) bool { return value == "" })
	return m
}

// FileName returns the database file name from a manifest's metadata, or "".
func FileName(m store.Meta) string { return m[metaFile] }

// NodeName returns the primary's name from a manifest's metadata, or "".
func NodeName(m store.Meta) string { return m[metaNode] }

// Contents is the metadata of a segment or snapshot. An object store holds it as object metadata. A directory
// holds it in a separate file next to the object.
type Contents struct {
	Epoch walstream.Epoch    // epoch of the last transaction
	Pre   walstream.Checksum // database checksum before the segment; zero for a snapshot
	Post  walstream.Checksum // database checksum after the segment
	Time  time.Time          // time of the segment's last commit
	// First is when lsnode read the segment's first commit. It is zero for a snapshot, and for a segment of an earlier version.
	First time.Time
	// Dated is set if that commit was made at about First. Otherwise it can be much older, as after lsnode was stopped.
	Dated bool
	// Sum is the CRC-32C of the object's bytes. The checksum inside a segment covers only the uncompressed
	// pages, whereas Sum also detects changes to their compressed form.
	Sum uint32
}

const (
	metaEpoch = "lsnode-epoch"
	metaPre   = "lsnode-pre"
	metaPost  = "lsnode-post"
	metaSum   = "lsnode-crc32c"
	metaMeta  = "lsnode-meta-crc32c" // key of the checksum over the values above and the time
	// metaFirst has a checksum of its own, because earlier versions verify metaMeta without it.
	metaFirst = "lsnode-first"
	// metaDated repeats the checksum in metaFirst if Contents.Dated is set. Earlier versions write metaFirst for any commit.
	metaDated = "lsnode-dated"
)

// Meta encodes c as object metadata.
func (c Contents) Meta() store.Meta {
	m := store.Meta{
		metaEpoch: c.Epoch.String(), metaPre: c.Pre.String(), metaPost: c.Post.String(),
		metaSum:        fmt.Sprintf("%08x", c.Sum),
		store.MetaTime: c.Time.UTC().Format(time.RFC3339Nano),
	}
	m[metaMeta] = sumMeta(m)
	if !c.First.IsZero() {
		m[metaFirst] = encodeFirst(c.First, m)
		if c.Dated {
			m[metaDated] = firstSum(m)
		}
	}
	return m
}

// firstSum returns the checksum in the value of metaFirst.
func firstSum(m store.Meta) string {
	_, sum, _ := strings.Cut(m[metaFirst], "/")
	return sum
}

// encodeFirst returns the value of metaFirst. Its checksum ties the time to the other metadata in m.
func encodeFirst(first time.Time, m store.Meta) string {
	text := first.UTC().Format(time.RFC3339Nano)
	return text + "/" + sumText([]byte(text+" "+m[metaMeta]))
}

// parseFirst is the inverse of encodeFirst. A damaged value counts as missing, because no restore depends on it.
func parseFirst(m store.Meta) time.Time {
	text, _, _ := strings.Cut(m[metaFirst], "/")
	first, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || encodeFirst(first, m) != m[metaFirst] {
		return time.Time{}
	}
	return first
}

// SameMeta reports whether two objects have the same metadata, apart from [Contents.Dated]. Nodes can differ in that flag,
// because a read replica's log lacks it.
func SameMeta(a, b store.Meta) bool {
	a, b = maps.Clone(a), maps.Clone(b)
	delete(a, metaDated)
	delete(b, metaDated)
	return maps.Equal(a, b)
}

// Recorded reports whether c has database checksums. They are missing in a Litestream backup, and for a segment
// that was copied without its object metadata.
func (c Contents) Recorded() bool { return c.Post != 0 }

// Lost reports whether m has none of the "lsnode-" keys that are stored with a segment. This happens when
// an archive is copied by a tool that drops metadata.
func Lost(m store.Meta) bool {
	for _, key := range []string{metaEpoch, metaPre, metaPost, metaSum, metaMeta} {
		if _, ok := m[key]; ok {
			return false
		}
	}
	return true
}

// sumMeta returns the CRC-32C of the metadata values, which detects changes to them.
func sumMeta(m store.Meta) string {
	return sumText([]byte(m[metaEpoch] + " " + m[metaPre] + " " + m[metaPost] + " " + m[metaSum] + " " + m[store.MetaTime]))
}

// ParseContents is the inverse of [Contents.Meta]. Errors wrap [ErrManifest], including for metadata that
// lsnode did not write, such as that of a Litestream replica.
func ParseContents(m store.Meta) (c Contents, err error) {
	fail := func(err error) (Contents, error) {
		return Contents{}, fmt.Errorf("read segment metadata: %w: %w", ErrManifest, err)
	}
	if m[metaMeta] != sumMeta(m) {
		return fail(errors.New("the metadata was altered or was not written by lsnode"))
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
	c.Sum, c.First = uint32(sum), parseFirst(m)
	c.Dated = !c.First.IsZero() && m[metaDated] == firstSum(m)
	if c.Time, err = time.Parse(time.RFC3339Nano, m[store.MetaTime]); err != nil {
		return fail(err)
	}
	return c, nil
}
