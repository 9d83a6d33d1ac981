package replication

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/release"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// precheckTimeout limits each request of [CheckFileBeforeJoin].
const precheckTimeout = 5 * time.Second

// NewVisitor returns an RPC client for a process that has the cluster's token, but is not a member.
func NewVisitor(token secure.Token) (*rpc.Client, error) {
	credentials, err := secure.NewCredentials(token, identity.NewID())
	if err != nil {
		return nil, err
	}
	return rpc.NewClient(func(ctx context.Context, address string) (net.Conn, error) {
		return network.DialTLS(ctx, credentials.ClientConfig(rpc.Protocol), address)
	}), nil
}

// CheckFileBeforeJoin returns an error if a node that joins the given peers would refuse the file at a database's path:
// the file has rows, the cluster has the database, and no peer's log has a state with the file's content. It returns
// nil if it cannot tell, because the node decides again after it has joined. It needs no running node.
func CheckFileBeforeJoin(ctx context.Context, token string, peers []string, db config.Database) error {
	if info, err := os.Stat(db.Path); err != nil || info.Size() == 0 {
		return nil
	}
	if _, released := release.Recorded(db.Path); released { // the node first undoes the release's change of the header
		return nil
	}
	parsed, err := secure.ParseToken(token)
	if err != nil {
		return err
	}
	client, err := NewVisitor(parsed)
	if err != nil {
		return err
	}
	defer client.Close()
	lookup := func(peer string, sum walstream.Checksum) (known bool, _ error) {
		ctx, cancel := context.WithTimeout(ctx, precheckTimeout)
		defer cancel()
		var response lookupChecksumResponse
		err := client.Call(ctx, peer, MethodLookupChecksum, lookupChecksumRequest{Database: db.Name, Checksum: sum}, &response)
		return !response.At.IsZero(), err
	}
	// Computing the checksum blocks the file's writers, so first find the peers that have the database.
	peers = slices.DeleteFunc(slices.Clone(peers), func(peer string) bool {
		_, err := lookup(peer, walstream.ChecksumFlag)
		return err != nil
	})
	if len(peers) == 0 || sqlitedb.Rowless(db.Path) {
		return nil
	}
	sum, err := database.ChecksumOf(ctx, db.Path, false)
	if err != nil || slices.ContainsFunc(peers, func(peer string) bool {
		known, err := lookup(peer, sum)
		return known || err != nil
	}) {
		return nil
	}
	return fmt.Errorf("%s has rows and is not a replica of the cluster's database %s; stop the application, "+
		"and move the file away or pass --replace, which renames it", db.Path, db.Name)
}
