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

	"github.com/lsnode/lsnode/archive/internal/unconditional"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// Errors that callers test for.
var (
	// ErrNone means that the archive has no owner.
	ErrNone = errors.New("the archive does not belong to a cluster yet")
	// ErrForeign means that the archive belongs to another cluster, or that the caller's token does not match
	// the ownership proof in cluster.json. It is wrapped in a [*ForeignError].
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
	return fmt.Sprintf("%s: %v: %s (%s); give this cluster its own archive, and copy databases with lsnode restore; "+
		"only if that cluster is lost, recover it with an empty data directory and its token (--token-file), "+
		"or with --adopt-archive if the token is lost too; docs/archive.md covers an archive that was taken by mistake", e.URL, ErrForeign, e.Cluster, who)
}

// Unwrap returns [ErrForeign].
func (e *ForeignError) Unwrap() error { return ErrForeign }

// Owner is the content of cluster.json, the object that records which cluster owns an archive. The zero value
// means no owner.
type Owner struct {
	Cluster string // cluster ID
	// Members lists the cluster's nodes as its primary last recorded them. It is empty if no primary has
	// recorded them; older lsnode versions do not.
	Members []Member
	// The Floor field is a minimum epoch: a cluster that started below it may not write to the archive. A
	// cluster restored from the archive sets the field and starts above it, which locks out the old cluster.
	// The field is 0 if no cluster was replaced.
	Floor uint64
	// Epoch is the highest epoch in which a primary has verified its ownership of the archive. Each primary
	// records its epoch here before it archives commits.
	Epoch uint64
	// Term describes the primary of that epoch. It is zero if an older version wrote the record.
	Term Term
	// "lsnode recover" restarts one node as a separate cluster with the same cluster ID. If the other nodes are
	// still running, two clusters compete for the archive. These fields decide the winner.
	//
	// Recovered and RecoveredAt are the epoch and time of the current owner's last such restart, or zero.
	//
	// The Refused field identifies a restarted node that has lost this competition, for example because the
	// original cluster kept working. It holds the epoch in which that node restarted, or zero if there is no
	// such node.
	Recovered   uint64
	RecoveredAt time.Time
	Refused     uint64
	// Written is the modification time of cluster.json.
	Written time.Time

	proof   []byte
	also    []byte // ownership HMAC for the old token during token rotation; otherwise empty
	version string // version of cluster.json when it was read, for compare-and-swap
}

// Term identifies a primary's term. Its epoch does not suffice, because a disk image of the cluster uses the same
// epochs again.
type Term struct {
	Began uint64    `json:"began"`          // the first epoch of the primary's cluster
	Node  string    `json:"node,omitempty"` // ID of the primary; empty if the archive awaits that cluster's next primary
	Since time.Time `json:"since,omitzero"` // when the primary was promoted
	// Stopped is true if the primary was the only voter and has shut down.
	Stopped bool `json:"stopped,omitempty"`
}

// Member is a node of the cluster.
type Member struct {
	Name    string `json:"name"`
	Address string `json:"address"` // HOST:PORT at which other nodes reach this node
	// IP is the "IP:port" that the name in Address means on the node itself, because a container's name may resolve
	// nowhere else. Only the primary has it, and older versions do not record it.
	IP string `json:"ip,omitempty"`
}

// file is the JSON form of cluster.json.
type file struct {
	Version int    `json:"version"`
	Cluster string `json:"cluster"`
	Proof   string `json:"proof"`
	// During a token rotation, the Also field holds the ownership HMAC made with the old token, so that both
	// tokens are valid.
	Also    string   `json:"also,omitempty"`
	Members []Member `json:"members,omitempty"`
	Floor   uint64   `json:"floor,omitempty"`
	Epoch   uint64   `json:"epoch,omitempty"`
	Term    Term     `json:"term,omitzero"`

	Recovered   uint64    `json:"recovered,omitempty"`
	RecoveredAt time.Time `json:"recoveredAt,omitzero"`
	Refused     uint64    `json:"refused,omitempty"`
}

// proofOf returns the HMAC of the cluster ID under key. The key is derived from the cluster's secret token, so
// only a holder of that token can compute the result.
func proofOf(cluster string, key []byte) []byte {
	h := hmac.New(sha256.New, key)
	io.WriteString(h, "lsnode 1 archive of cluster "+cluster) // a hash never fails
	return h.Sum(nil)
}

// ProvedBy reports whether any of the given keys proves ownership of the archive. It computes the HMAC of the
// cluster ID under each key and looks for a match in cluster.json.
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
	if errors.Is(err, layout.ErrManifest) {
		err = fmt.Errorf("%w; delete the object, then run \"lsnode snapshot DB --new-disk\" on the primary, "+
			"or pass --adopt-archive if no cluster is left", err)
	}
	if err != nil {
		return fail(err)
	}
	o.version, o.Written = object.Version, object.Modified
	return o, nil
}

// parse decodes and validates the content of cluster.json.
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
		Cluster: f.Cluster, Members: f.Members, Floor: f.Floor, Epoch: f.Epoch, Term: f.Term,
		Recovered: f.Recovered, RecoveredAt: f.RecoveredAt, Refused: f.Refused, proof: proof, also: also,
	}, nil
}

// withProofs returns a copy of o with new ownership proofs. Each proof is an HMAC of the cluster ID under one
// of the given keys. There is normally one key, and a second while the cluster's secret token is being rotated.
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
		Members: o.Members, Floor: o.Floor, Epoch: o.Epoch, Term: o.Term,
		Recovered: o.Recovered, RecoveredAt: o.RecoveredAt, Refused: o.Refused,
	}
	text, err := json.MarshalIndent(f, "", "  ")
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", layout.ClusterKey, err)
	}
	return append(text, '\n'), nil
}

// Claim durably claims an unowned archive for the cluster, or verifies that the cluster already owns it. The
// keys are derived from the cluster's tokens, and the current token's key comes first. The cluster owns the
// archive if cluster.json has its ID and an HMAC made with one of the keys. If the archive has any other owner,
// Claim returns a [*ForeignError] and leaves cluster.json unchanged.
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

// The Share function starts a rotation of the cluster's secret token. It durably updates cluster.json so that
// both the old and the new token prove ownership of the archive. The caller passes a key derived from each.
//
// Share does nothing if the archive has no owner or already accepts the new token. This keeps a late retry from
// restoring the old token after [Retire] has removed it.
//
// Before each write, Share calls [Owner.Check] and the caller's callback. An error from either aborts the
// write.
func Share(ctx context.Context, s store.Store, cluster string, began uint64, old, next []byte,
	still func() error) error {
	return replaceProofs(ctx, s, cluster, began, still, [][]byte{next, old}, func(o Owner) bool { return o.ProvedBy(next) })
}

// Retire finishes a rotation of the cluster's secret token. It durably updates cluster.json so that only the
// new token proves ownership of the archive. It does nothing if the archive has no owner. The arguments are the
// same as for [Share].
func Retire(ctx context.Context, s store.Store, cluster string, began uint64, old, next []byte,
	still func() error) error {
	return replaceProofs(ctx, s, cluster, began, still, [][]byte{next}, func(o Owner) bool {
		return len(o.also) == 0 && o.ProvedBy(next)
	}, old)
}

// renewTries limits the compare-and-swap attempts when cluster.json changes concurrently.
const renewTries = 5

// replaceProofs replaces the ownership HMACs in cluster.json with one for each element of the keys slice. It
// writes nothing if the archive has no owner, or if done(owner) reports that the change is already made.
//
// The caller must prove ownership with a key that matches an existing HMAC. That key can be in the keys slice
// or among the variadic arguments.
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

// Owner.check returns a [*ForeignError] unless the given cluster owns the archive. The cluster ID must match,
// and one of the keys passed in must reproduce an HMAC stored in o.
func (o Owner) check(s store.Store, cluster string, keys ...[]byte) error {
	if o.Cluster == cluster && o.ProvedBy(keys...) {
		return nil
	}
	return &ForeignError{URL: s.URL(), Cluster: o.Cluster, Self: cluster}
}

// Adopt durably transfers the archive from its current owner, as returned by [Read], to the given cluster. The
// previous owner fails its next ownership check.
//
// If that owner has changed cluster.json in the meantime, the error wraps [store.ErrChanged]. If a third
// cluster took over, the error is a [*ForeignError].
func Adopt(ctx context.Context, s store.Store, old Owner, cluster string, key []byte) error {
	return write(ctx, s, old, Owner{Cluster: cluster}.withProofs(key))
}

// Replace durably stores next in place of o, as returned by [Read]. If keys are given, they replace the ownership
// proofs. Errors are those of [Adopt].
func (o Owner) Replace(ctx context.Context, s store.Store, next Owner, keys ...[]byte) error {
	if len(keys) > 0 {
		next = next.withProofs(keys...)
	}
	return write(ctx, s, o, next)
}

// The write function replaces cluster.json by compare-and-swap, after testing that the store supports
// conditional writes.
//
// If a response is lost, the retried request can conflict with its own first attempt. So when a change of owner
// conflicts, the function checks whether the intended owner is now stored. If so, the result depends on
// next.Epoch:
//   - Zero: the write counts as successful.
//   - Nonzero: the error wraps [store.ErrChanged], because another primary may have stored a different epoch.
func write(ctx context.Context, s store.Store, old, next Owner) error {
	text, err := next.encode()
	if err != nil {
		return err
	}
	emulated, newOwner := unconditional.Is(s), old.Cluster != next.Cluster
	if newOwner || !emulated { // an emulated condition needs no test
		err = store.Check(ctx, s)
	}
	// When the archive gets a new owner, also test that the store lets only one of several concurrent
	// conditional writes succeed.
	if err == nil && newOwner && !emulated {
		err = store.CheckRace(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("claim archive %s: %w", s.URL(), err)
	}
	version, err := s.Replace(ctx, layout.ClusterKey, old.version, text, nil)
	if err == nil && emulated && (newOwner || old.Floor != next.Floor || old.Term.Began != 0 && old.Term.Began != next.Term.Began) {
		err = confirmClaim(ctx, s, version)
	}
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
		if next.Epoch != 0 {
			return fmt.Errorf("write %s of archive %s: %w", layout.ClusterKey, s.URL(), err)
		}
		return nil
	}
	return &ForeignError{URL: s.URL(), Cluster: now.Cluster, Self: next.Cluster}
}

// claimDelay is how long a rival may take from checking cluster.json to overwriting it, and still be noticed by
// confirmClaim.
const claimDelay = 3 * time.Second

// confirmClaim returns [store.ErrChanged] unless cluster.json still has the given version after claimDelay. If two
// clusters overwrite it on a store without conditional writes, only the later one therefore continues.
func confirmClaim(ctx context.Context, s store.Store, version string) error {
	backoff.Sleep(ctx, claimDelay)
	o, err := s.Stat(ctx, layout.ClusterKey)
	if err == nil && o.Version != version {
		return store.ErrChanged
	}
	return err
}
