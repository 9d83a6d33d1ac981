// Package rotation manages a node's cluster tokens and rotates the token online. It loads the tokens,
// starts a rotation, follows the phases in the replicated state, and replaces the connections that were
// opened with the old token. The documentation of package cluster describes the phases. Package secure
// defines tokens and their storage.
//
// A client that has only the old token is locked out, even if it was connected. There is one exception while hosts that
// a recovery dropped are still missing. To inform those hosts, the nodes present a certificate with the cluster ID and
// the recovery's epoch and time. Any client with the old token can read it. The nodes do not retain the old token.
package rotation
