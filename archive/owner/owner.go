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

// What a caller branches on.
var (
	// ErrNone: the archive is nobody's yet.
	ErrNone = errors.New("the archive belongs to no cluster yet")
	// ErrForeign: the archive is another cluster's, or the token is not its. It
	// comes as a [*ForeignError].
	ErrForeign = errors.New("the archive belongs to another cluster")
)

// ForeignError says whose an archive is that must not be written to.
type ForeignError struct {
	URL     string // of the archive
	Cluster string // whose it is
	Self    string // who wanted it; empty: a new cluster
}

// Error says whose it is and what can be done.
func (e *ForeignError) Error() string {
	who := "this node's is another"
	switch e.Self {
	case "":
		who = "the token given is not its token, or none was given"
	case e.Cluster:
		who = "which is this one's ID, but its proof was made with another token"
	}
	return fmt.Sprintf("%s: %v: %s (%s): give that cluster's token with --token-file to go on with it, name another archive, "+
		"or start with an empty data dir and --adopt-archive, which takes the archive and the databases in it over for a new cluster: "+
		"the old one can't write to it any more", e.URL, ErrForeign, e.Cluster, who)
}

// Unwrap returns [ErrForeign].
func (e *ForeignError) Unwrap() error { return ErrForeign }

// Owner is what cluster.json says. The zero value stands for none.
type Owner struct {
	Cluster string // ID
	// Members are where the cluster's nodes were when its primary last said so. Earlier versions
	// don't.
	Members []Member
	// Floor is below the epochs of the cluster's present life, if that has begun from the archive:
	// a primary of a lower epoch is of a former one.
	Floor uint64
	// Epoch is that of the newest primary that has made sure of the archive, which it does before it
	// writes there.
	Epoch uint64
	// Recovered is the recovery by which a node of the cluster went on alone that archives here, and
	// RecoveredAt when that was. Refused is the newest whose node archives here no more, since the
	// others had lived on. Zero: none.
	Recovered   uint64
	RecoveredAt time.Time
	Refused     uint64
	// Written is when that was written.
	Written time.Time

	proof   []byte
	also    []byte // the proof that counts besides, while the token is changed; nil: none
	version string // of the object, for compare-and-swap
}

// Member is a node of the cluster.
type Member struct {
	Name    string `json:"name"`
	Address string `json:"address"` // HOST:PORT for other nodes
}

// file is the form of cluster.json.
type file struct {
	Version int      `json:"version"`
	Cluster string   `json:"cluster"`
	Proof   string   `json:"proof"`
	Also    string   `json:"also,omitempty"` // another proof that counts, while the token is changed
	Members []Member `json:"members,omitempty"`
	Floor   uint64   `json:"floor,omitempty"`
	Epoch   uint64   `json:"epoch,omitempty"`

	Recovered   uint64    `json:"recovered,omitempty"`
	RecoveredAt time.Time `json:"recoveredAt,omitzero"`
	Refused     uint64    `json:"refused,omitempty"`
}

// proofOf is what shows that whoever wrote it has the token.
func proofOf(cluster string, key []byte) []byte {
	h := hmac.New(sha256.New, key)
	io.WriteString(h, "lsnode 1 archive of cluster "+cluster) //nolint:errcheck // a hash never fails
	return h.Sum(nil)
}

// ProvedBy tells whether the owner was written with the key of any of these tokens.
func (o Owner) ProvedBy(keys ...[]byte) bool {
	return o.Cluster != "" && slices.ContainsFunc(keys, func(key []byte) bool {
		proof := proofOf(o.Cluster, key)
		return len(key) > 0 && (hmac.Equal(o.proof, proof) || hmac.Equal(o.also, proof))
	})
}

// Read returns whose the archive is. Errors: [ErrNone]; [layout.ErrVersion] or
// [layout.ErrManifest] for a cluster.json that can't be understood; the store's.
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

// parse reads what encode makes.
func parse(text []byte) (Owner, error) {
	if len(text) > layout.MaxManifest {
		return Owner{}, fmt.Errorf("%w: it is larger than %d bytes", layout.ErrManifest, layout.MaxManifest)
	}
	var f file
	if err := json.Unmarshal(text, &f); err != nil {
		return Owner{}, fmt.Errorf("%w: %w", layout.ErrManifest, err)
	}
	if f.Version > layout.Version {
		return Owner{}, fmt.Errorf("%w: version is %d, this program knows %d: upgrade this node", layout.ErrVersion,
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

// provedBy returns the owner as the first key proves it, and the second one, if there is one.
func (o Owner) provedBy(keys ...[]byte) Owner {
	o.proof, o.also = proofOf(o.Cluster, keys[0]), nil
	if len(keys) > 1 {
		o.also = proofOf(o.Cluster, keys[1])
	}
	return o
}

// encode returns the owner's file.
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

// Claim makes sure that the archive is a cluster's: it takes one that is
// nobody's, durably, and finds out that it was taken before. keys are the keys of
// the cluster's tokens for archives, of which any may have proved it; the first is
// that of the one in use. A [*ForeignError] says that it is another's; nothing was
// written then.
func Claim(ctx context.Context, s store.Store, cluster string, keys ...[]byte) error {
	o, err := Read(ctx, s)
	if errors.Is(err, ErrNone) && len(keys) > 0 {
		return write(ctx, s, Owner{}, Owner{Cluster: cluster}.provedBy(keys[0]))
	}
	if err != nil {
		return err
	}
	return o.check(s, cluster, keys...)
}

// Share lets an archive be proved by a new token besides the old one, durable on
// return. One that is nobody's stays so, one that the new token proves stays as it
// is: Share never makes a token count again that was retired. began is as in [Keep]: a
// former life of the cluster changes nothing. still is asked right before anything is
// written: an error leaves all as it is.
func Share(ctx context.Context, s store.Store, cluster string, began uint64, old, next []byte,
	still func() error) error {
	return renew(ctx, s, cluster, began, still, [][]byte{next, old}, func(o Owner) bool { return o.ProvedBy(next) })
}

// Retire lets an archive be proved by a new token alone, durable on return. As Share.
func Retire(ctx context.Context, s store.Store, cluster string, began uint64, old, next []byte,
	still func() error) error {
	return renew(ctx, s, cluster, began, still, [][]byte{next}, func(o Owner) bool {
		return len(o.also) == 0 && o.ProvedBy(next)
	}, old)
}

// renewTries bounds how often somebody else may change the owner meanwhile.
const renewTries = 5

// renew replaces the proofs, by compare-and-swap, unless they are as wanted. known
// are keys that may have proved it, besides those that are to.
func renew(ctx context.Context, s store.Store, cluster string, began uint64, still func() error, keys [][]byte,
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
		if err = write(ctx, s, o, o.provedBy(keys...)); !errors.Is(err, store.ErrChanged) {
			return err
		}
	}
	return err
}

// check returns nil if the archive, as it was read, is the cluster's by any of these
// keys, and a [*ForeignError] otherwise.
func (o Owner) check(s store.Store, cluster string, keys ...[]byte) error {
	if o.Cluster == cluster && o.ProvedBy(keys...) {
		return nil
	}
	return &ForeignError{URL: s.URL(), Cluster: o.Cluster, Self: cluster}
}

// Adopt makes the archive a cluster's that is another's as it was read; durable on
// return. The old owner finds itself shut out when it next makes sure. If somebody
// else has changed it meanwhile, and not to this, the error wraps
// [store.ErrChanged].
func Adopt(ctx context.Context, s store.Store, old Owner, cluster string, key []byte) error {
	return write(ctx, s, old, Owner{Cluster: cluster}.provedBy(key))
}

// write replaces the owner that was read, after it has tried out that the store
// keeps two from replacing it at once. An answer may have been lost: what is there
// then tells.
func write(ctx context.Context, s store.Store, old, next Owner) error {
	text, err := next.encode()
	if err != nil {
		return err
	}
	err = store.Check(ctx, s)
	if err == nil && old.Cluster != next.Cluster { // an archive that is this cluster's goes on
		err = store.CheckRace(ctx, s)
	}
	if err != nil {
		return fmt.Errorf("take archive %s: %w", s.URL(), err)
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
