package owner

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
)

// Errors that callers test for.
var (
	// ErrNone means that the archive has no owner.
	ErrNone = errors.New("the archive does not belong to a cluster yet")
	// ErrForeign means that the archive belongs to another cluster or that the token does not match. It is
	// wrapped in a [*ForeignError].
	ErrForeign = errors.New("the archive belongs to another cluster")
)

// ForeignError identifies the owner of an archive that the caller must not write to.
type ForeignError struct {
	URL     string // URL of the archive
	Cluster string // ID of the owning cluster
	Self    string // ID of the caller's cluster; empty if the caller has no cluster yet
}

// Error names the owner and suggests remedies.
func (e *ForeignError) Error() string {
	who := "this node has a different cluster ID"
	switch e.Self {
	case "":
		who = "the token is missing or is not that cluster's token"
	case e.Cluster:
		who = "same cluster ID, but the archive was claimed with a different token"
	}
	return fmt.Sprintf("%s: %v: %s (%s); pass that cluster's token with --token-file to resume it, use another archive, "+
		"or start with an empty data directory and --adopt-archive to transfer the archive and its databases to a new cluster "+
		"(the old cluster can then no longer write to it)", e.URL, ErrForeign, e.Cluster, who)
}

// Unwrap returns [ErrForeign].
func (e *ForeignError) Unwrap() error { return ErrForeign }

// Owner is the content of cluster.json. The zero value means no owner.
type Owner struct {
	Cluster string // cluster ID
	// Members lists the cluster's nodes as its primary last recorded them. Earlier versions do not record them.
	Members []Member
	// Floor is set when a cluster is bootstrapped from the archive, and is otherwise 0. The new cluster keeps
	// the ID and uses only epochs above Floor. The old cluster, whose first epoch is below Floor, may no longer
	// write.
	Floor uint64
	// Epoch is the highest epoch in which a primary has claimed the archive. A primary does so before it
	// writes anything else there.
	Epoch uint64
	// These fields record recoveries, in which an operator restarts a single node as the whole cluster after
	// quorum loss. Zero means none.
	//
	// Recovered and RecoveredAt are the epoch and time of the last recovery of the cluster that now owns the
	// archive. Refused is the epoch of the newest recovery that was denied the archive because the other nodes
	// had kept running.
	Recovered   uint64
	RecoveredAt time.Time
	Refused     uint64
	// Written is the modification time of cluster.json.
	Written time.Time

	proof   []byte
	also    []byte // HMAC made with a second token during token rotation; otherwise empty.
	version string // object version, for compare-and-swap
}

// Member is a node of the cluster.
type Member struct {
	Name    string `json:"name"`
	Address string `json:"address"` // HOST:PORT at which other nodes reach this node
}

// file is the JSON form of cluster.json.
type file struct {
	Version int      `json:"version"`
	Cluster string   `json:"cluster"`
	Proof   string   `json:"proof"`
	Also    string   `json:"also,omitempty"` // HMAC made with a second token during token rotation.
	Members []Member `json:"members,omitempty"`
	Floor   uint64   `json:"floor,omitempty"`
	Epoch   uint64   `json:"epoch,omitempty"`

	Recovered   uint64    `json:"recovered,omitempty"`
	RecoveredAt time.Time `json:"recoveredAt,omitzero"`
	Refused     uint64    `json:"refused,omitempty"`
}

// proofOf returns the HMAC of the cluster ID under key. In cluster.json, it shows that the writer had the
// cluster's token.
func proofOf(cluster string, key []byte) []byte {
	h := hmac.New(sha256.New, key)
	io.WriteString(h, "lsnode 1 archive of cluster "+cluster) //nolint:errcheck // a hash never fails
	return h.Sum(nil)
}

// ProvedBy reports whether any of the keys produces one of the HMACs in cluster.json.
func (o Owner) ProvedBy(keys ...[]byte) bool {
	return o.Cluster != "" && slices.ContainsFunc(keys, func(key []byte) bool {
		proof := proofOf(o.Cluster, key)
		return len(key) > 0 && (hmac.Equal(o.proof, proof) || hmac.Equal(o.also, proof))
	})
}

// Read returns the owner of the archive. The error wraps [ErrNone] if there is none, and
// [layout.ErrVersion] or [layout.ErrManifest] if cluster.json cannot be decoded. Other errors come from the
// store.
func Read(ctx context.Context, s store.Store) (Owner, error) {
	fail := func(err error) (Owner, error) {
		return Owner{}, fmt.Errorf("read %s of archive %s: %w", layout.ClusterKey, s.URL(), err)
	}
	r, object, err := s.Get(ctx, layout.ClusterKey, 0, -1)
	if errors.Is(err, store.ErrNotFound) {
		return fail(ErrNone)
	}
	if err != nil {
		return fail(err)
	}
	text, err := io.ReadAll(io.LimitReader(r, layout.MaxManifest+1))
	if err = errors.Join(err, r.Close()); err != nil {
		return fail(err)
	}
	o, err := parse(text)
	if err != nil {
		return fail(err)
	}
	o.version, o.Written = object.Version, object.Modified
	return o, nil
}

// parse is the inverse of encode.
func parse(text []byte) (Owner, error) {
	if len(text) > layout.MaxManifest {
		return Owner{}, fmt.Errorf("%w: larger than %d bytes", layout.ErrManifest, layout.MaxManifest)
	}
	var f file
	if err := json.Unmarshal(text, &f); err != nil {
		return Owner{}, fmt.Errorf("%w: %w", layout.ErrManifest, err)
	}
	if f.Version > layout.Version {
		return Owner{}, fmt.Errorf("%w: found version %d, this binary supports %d; upgrade this node", layout.ErrVersion,
			f.Version, layout.Version)
	}
	proof, err := hex.DecodeString(f.Proof)
	if f.Version < 1 || f.Cluster == "" || len(f.Cluster) > 64 || err != nil || len(proof) != sha256.Size {
		return Owner{}, fmt.Errorf("%w: version %d, cluster %.64q, a proof of %d bytes", layout.ErrManifest, f.Version,
			f.Cluster, len(proof))
	}
	also, err := hex.DecodeString(f.Also)
	if err != nil || len(also) != 0 && len(also) != sha256.Size {
		return Owner{}, fmt.Errorf("%w: version %d, cluster %.64q, a second proof of %d bytes", layout.ErrManifest, f.Version,
			f.Cluster, len(also))
	}
	return Owner{
		Cluster: f.Cluster, Members: f.Members, Floor: f.Floor, Epoch: f.Epoch,
		Recovered: f.Recovered, RecoveredAt: f.RecoveredAt, Refused: f.Refused, proof: proof, also: also,
	}, nil
}

// withProofs returns o with its HMACs replaced: one for the first key and, if present, one for the second.
func (o Owner) withProofs(keys ...[]byte) Owner {
	o.proof, o.also = proofOf(o.Cluster, keys[0]), nil
	if len(keys) > 1 {
		o.also = proofOf(o.Cluster, keys[1])
	}
	return o
}

// encode returns the content of cluster.json.
func (o Owner) encode() ([]byte, error) {
	f := file{
		Version: layout.Version, Cluster: o.Cluster, Proof: hex.EncodeToString(o.proof), Also: hex.EncodeToString(o.also),
		Members: o.Members, Floor: o.Floor, Epoch: o.Epoch,
		Recovered: o.Recovered, RecoveredAt: o.RecoveredAt, Refused: o.Refused,
	}
	text, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", layout.ClusterKey, err)
	}
	return append(text, '\n'), nil
}

// Claim durably claims an unowned archive for the cluster, or verifies that the cluster already owns it.
// keys are derived from the cluster's tokens, starting with the current one. The cluster owns the archive
// if cluster.json has its ID and an HMAC made with one of the keys. Otherwise Claim returns a
// [*ForeignError] and leaves the owner unchanged.
func Claim(ctx context.Context, s store.Store, cluster string, keys ...[]byte) error {
	o, err := Read(ctx, s)
	if errors.Is(err, ErrNone) && len(keys) > 0 {
		return write(ctx, s, Owner{}, Owner{Cluster: cluster}.withProofs(keys[0]))
	}
	if err != nil {
		return err
	}
	return o.check(s, cluster, keys...)
}

// Share starts a token rotation: it durably stores HMACs for both the old and the next key in cluster.json.
// It does nothing if the archive has no owner. It also does nothing if the next key already matches, so that
// a late call cannot make the old token valid again.
//
// The argument began is the cluster's first epoch; a superseded cluster gets [ErrOutlived], as in
// [ClaimForEpoch]. Share calls the callback still before each write, and aborts if that returns an error.
func Share(ctx context.Context, s store.Store, cluster string, began uint64, old, next []byte,
	still func() error) error {
	return replaceProofs(ctx, s, cluster, began, still, [][]byte{next, old}, func(o Owner) bool { return o.ProvedBy(next) })
}

// Retire completes a token rotation: it durably stores only the next key's HMAC in cluster.json, so that
// the old token no longer matches. It does nothing if the archive has no owner. The arguments are as for
// [Share].
func Retire(ctx context.Context, s store.Store, cluster string, began uint64, old, next []byte,
	still func() error) error {
	return replaceProofs(ctx, s, cluster, began, still, [][]byte{next}, func(o Owner) bool {
		return len(o.also) == 0 && o.ProvedBy(next)
	}, old)
}

// renewTries limits the compare-and-swap attempts when cluster.json changes concurrently.
const renewTries = 5

// replaceProofs replaces the HMACs in cluster.json with ones for keys, by compare-and-swap. It does nothing
// if the archive has no owner, or if the callback done reports that the HMACs are already correct. known
// lists further keys that may match the current HMACs.
func replaceProofs(ctx context.Context, s store.Store, cluster string, began uint64, still func() error, keys [][]byte,
	done func(Owner) bool, known ...[]byte) error {
	var err error
	for range renewTries {
		o, rerr := Read(ctx, s)
		switch {
		case errors.Is(rerr, ErrNone):
			return nil
		case rerr != nil:
			return rerr
		case o.Cluster == cluster && done(o):
			return nil
		}
		if err := errors.Join(o.Check(s, cluster, began, append(known, keys...)...), still()); err != nil {
			return err
		}
		if err = write(ctx, s, o, o.withProofs(keys...)); !errors.Is(err, store.ErrChanged) {
			return err
		}
	}
	return err
}

// check returns nil if o names the cluster and one of the keys matches a stored HMAC. Otherwise it returns
// a [*ForeignError].
func (o Owner) check(s store.Store, cluster string, keys ...[]byte) error {
	if o.Cluster == cluster && o.ProvedBy(keys...) {
		return nil
	}
	return &ForeignError{URL: s.URL(), Cluster: o.Cluster, Self: cluster}
}

// Adopt durably transfers the archive from old, as returned by [Read], to the given cluster. The previous
// owner is rejected at its next ownership check. If the previous owner has changed cluster.json since it was
// read, the error wraps [store.ErrChanged]. If a third cluster now owns the archive, the error is a
// [*ForeignError].
func Adopt(ctx context.Context, s store.Store, old Owner, cluster string, key []byte) error {
	return write(ctx, s, old, Owner{Cluster: cluster}.withProofs(key))
}

// write replaces cluster.json with next, by compare-and-swap against old. It first probes that the store
// supports conditional writes. On a conflict it rereads cluster.json, because an earlier attempt may have
// succeeded and lost its response. It returns nil if the owner has changed from the cluster of old to that of
// next, with the HMAC of next.
func write(ctx context.Context, s store.Store, old, next Owner) error {
	text, err := next.encode()
	if err != nil {
		return err
	}
	err = store.Check(ctx, s)
	// When the archive gets a new owner, also probe that only one of several concurrent conditional writes
	// succeeds.
	if err == nil && old.Cluster != next.Cluster {
		err = store.CheckRace(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("claim archive %s: %w", s.URL(), err)
	}
	_, err = s.Replace(ctx, layout.ClusterKey, old.version, text, nil)
	if !errors.Is(err, store.ErrChanged) {
		if err != nil {
			err = fmt.Errorf("write %s of archive %s: %w", layout.ClusterKey, s.URL(), err)
		}
		return err
	}
	now, rerr := Read(ctx, s)
	if rerr != nil {
		return errors.Join(err, rerr)
	}
	if now.Cluster == old.Cluster {
		return fmt.Errorf("write %s of archive %s: %w", layout.ClusterKey, s.URL(), err)
	}
	if now.Cluster == next.Cluster && (hmac.Equal(now.proof, next.proof) || hmac.Equal(now.also, next.proof)) {
		return nil
	}
	return &ForeignError{URL: s.URL(), Cluster: now.Cluster, Self: next.Cluster}
}
