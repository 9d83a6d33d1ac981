package archiving

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/pace"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/archiving/fanout"
)

// MethodTryOut asks a node to restore a database from the archive, into nothing.
const MethodTryOut = "node.tryout"

// tryOut has a follower restore a database from a place of the archive, into nothing, or does so itself if
// none can.
func (a *Archives) tryOut(ctx context.Context, url, name string) (restore.Result, error) {
	q := Request{Database: name, Place: url, Rate: a.Policy().TestRate}
	r, err := Ask(ctx, a.helpers(name), func(ctx context.Context, node string, q Request,
		answer *Answer) error {
		return a.Cluster.Call(ctx, node, MethodTryOut, q, answer)
	}, q)
	if errors.Is(err, ErrNobody) {
		a.Shared.Logger.Debug("the primary tries the archive out itself", "database", name, "reason", err)
		return a.restoreNowhere(ctx, q)
	}
	return r, err
}

// helpers returns the other nodes that are alive, for each database another one first.
func (a *Archives) helpers(name string) (all []string) {
	if all = a.Roles.Copying(); len(all) == 0 {
		return nil
	}
	first := int(crc32.ChecksumIEEE([]byte(name)) % uint32(len(all)))
	return append(all[first:], all[:first]...)
}

// restoreNowhere restores a database from this node's archive, into nothing.
func (a *Archives) restoreNowhere(ctx context.Context, q Request) (restore.Result, error) {
	if !slices.Contains(a.Config.Archives(), q.Place) {
		return restore.Result{}, fmt.Errorf("this node has no archive at %s: start all nodes with the same --archive",
			q.Place)
	}
	st, err := a.Read(ctx, q.Place)
	if err != nil {
		return restore.Result{}, err
	}
	return restore.NewSource(pace.Reads(st, q.Rate), q.Database).Test(ctx, restore.Options{Parallelism: 1})
}

// damagedArchive tells whether an error of a restore is the archive's fault. A node without the key of
// an encrypted one knows nothing of it.
func damagedArchive(err error) bool {
	return archiver.Unusable(err) && !errors.Is(err, store.ErrSealed)
}

// AnswerTryOut implements MethodTryOut.
func (a *Archives) AnswerTryOut(ctx context.Context, _ string, body []byte) (any, error) {
	var q Request
	if err := rpc.Decode(body, &q); err != nil {
		return nil, err
	}
	return a.tryouts.Answer(ctx, q), nil
}

// Test implements [api.ArchiveTester].
func (a *Archives) Test(ctx context.Context, name string) (api.ArchiveTested, error) {
	var proof archiver.Proof
	err := a.With(ctx, "try out the archive of", name, func(ctx context.Context, a *fanout.Archiver) (err error) {
		proof, err = a.Test(ctx, name)
		return err
	})
	if err != nil {
		return api.ArchiveTested{}, err
	}
	return api.ArchiveTested{Database: name, TXID: proof.TXID.String(), Archive: strings.Join(a.Config.Archives(), ", ")},
		nil
}

// proofs adds to what is said of a database's archive when it was proven.
func proofs(db *api.ArchiveDatabase, proven, tested archiver.Proof) {
	if proven.TXID != 0 {
		db.ProvenTXID, db.ProvenAt = proven.TXID.String(), proven.At.UTC().Format(time.RFC3339)
	}
	if tested.TXID != 0 {
		db.TestedTXID, db.TestedAt = tested.TXID.String(), tested.At.UTC().Format(time.RFC3339)
	}
}
