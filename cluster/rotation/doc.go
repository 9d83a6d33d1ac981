// Package rotation manages a node's cluster tokens and rotates the token online. It loads the tokens,
// starts a rotation, follows the phases in the replicated state, and replaces the connections that were
// opened with the old token. The documentation of package cluster describes the phases. Package secure
// defines tokens and their storage.
package rotation
