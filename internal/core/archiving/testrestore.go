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
	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/pace"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/node/api"
)

// MethodTestRestore is the RPC that asks a node to run a test restore of a database.
const MethodTestRestore = "node.tryout"

// testRestore runs a test restore of a database from one destination. It delegates the work to a follower,
// and runs it on this node only if no follower can.
func (a *Archives) testRestore(ctx context.Context, url, name string) (restore.Result, error) {
	q := TestRestoreRequest{Database: name, Destination: url, Rate: a.Policy().TestRate}
	r, err := DelegateTestRestore(ctx, a.testRestoreNodes(name), func(ctx context.Context, node string, q TestRestoreRequest,
		answer *TestRestoreResponse) error {
		return a.Cluster.Call(ctx, node, MethodTestRestore, q, answer)
	}, q)
	if errors.Is(err, ErrNoTestRestoreNode) {
		a.Logger.Debug("running the test restore on the primary", "database", name, "reason", err)
		return a.testRestoreLocally(ctx, q)
	}
	return r, err
}

// testRestoreNodes returns the other live permanent nodes that store databases. The list is rotated by a hash of the
// database name to spread the load.
func (a *Archives) testRestoreNodes(name string) (all []string) {
	if all = a.Role.LivePermanentPeers(); len(all) == 0 {
		return nil
	}
	first := int(crc32.ChecksumIEEE([]byte(name)) % uint32(len(all)))
	return append(all[first:], all[:first]...)
}

// testRestoreLocally restores a database from the archive on this node and discards the result.
func (a *Archives) testRestoreLocally(ctx context.Context, q TestRestoreRequest) (restore.Result, error) {
	if !slices.Contains(a.Config.Archives(), q.Destination) {
		return restore.Result{}, fmt.Errorf("this node has no archive at %s; start all nodes with the same --archive",
			q.Destination)
	}
	st, err := a.OpenStore(ctx, q.Destination)
	if err != nil {
		return restore.Result{}, err
	}
	// A follower's URL may lead to another store, such as a local directory that it wrote as primary.
	var since uint64
	if a.Role.Session() == nil {
		since = a.Cluster.State().Primary.Epoch
	}
	if err := a.checkOwnedSince(ctx, st, since); err != nil {
		return restore.Result{}, err
	}
	return restore.NewSource(pace.Reads(st, q.Rate), q.Database).Test(ctx, restore.Options{Parallelism: 1})
}

// isArchiveDamage reports whether a restore error shows that the archive is damaged. A missing decryption
// key does not.
func isArchiveDamage(err error) bool {
	return archiver.Unusable(err) && !errors.Is(err, store.ErrSealed)
}

// HandleTestRestore serves [MethodTestRestore].
func (a *Archives) HandleTestRestore(ctx context.Context, _ string, body []byte) (any, error) {
	var q TestRestoreRequest
	if err := rpc.Decode(body, &q); err != nil {
		return nil, err
	}
	return a.testRestores.Poll(ctx, q), nil
}

// Test runs a test restore of a database from each destination. It implements [httpapi.Backend.TestArchive].
func (a *Archives) Test(ctx context.Context, name string) (api.ArchiveTested, error) {
	var proof archiver.Proof
	err := a.WithArchiver(ctx, "run a test restore of", name, func(ctx context.Context, a *fanout.Archiver) (err error) {
		proof, err = a.Test(ctx, name)
		return err
	})
	if err != nil {
		return api.ArchiveTested{}, err
	}
	return api.ArchiveTested{Database: name, TXID: proof.TXID.String(), Archive: strings.Join(a.Config.Archives(), ", ")},
		nil
}

// setProofs adds to a database's status when its archive was last verified and last test-restored.
func setProofs(db *api.ArchiveDatabase, proven, tested archiver.Proof) {
	if proven.TXID != 0 {
		db.ProvenTXID, db.ProvenAt = proven.TXID.String(), proven.At.UTC().Format(time.RFC3339)
	}
	// A zero tested.At means that a test restore found damage, and the archiver has since repaired it. Do not
	// report the archive as tested until a new test restore passes.
	if tested.TXID != 0 && !tested.At.IsZero() {
		db.TestedTXID, db.TestedAt = tested.TXID.String(), tested.At.UTC().Format(time.RFC3339)
	}
}
