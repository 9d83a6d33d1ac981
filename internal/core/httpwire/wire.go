// Package httpwire holds the private conventions that the HTTP server in package httpapi shares with the client in
// package api: header names, request and error bodies, and the syntax of token files.
package httpwire

import "github.com/lsnode/lsnode/internal/core/confirm"

// ErrorBody is the body of an error response.
type ErrorBody struct {
	Error      string `json:"error"`
	SyncedTXID string `json:"synced_txid,omitempty"` // for a failed sync, the highest TXID durable on a quorum
	// The Unmade field explains a failure of /readyz. It lists the configured databases that no application has
	// created yet. It is empty if the node has any other reason for not being ready.
	Unmade []string `json:"unmade,omitempty"`

	confirm.Evidence // for a failed sync
}

// RotateBody is the optional body of a rotation request. It keeps the new token out of the URL.
type RotateBody struct {
	Token string `json:"token"`
}

// StreamFailure is the data of an "error" event, which ends a change stream.
type StreamFailure struct {
	Message string `json:"message"`
}

// HeaderForward asks a node that is not the primary to pass the request on to the primary, instead of
// responding with 421. It is opt-in because scripts use the 421 to find out whether a host is the primary.
const HeaderForward = "Lsnode-Forward"

// Headers of SQL requests and responses.
const (
	HeaderBookmark = "Lsnode-Bookmark"
	HeaderCommit   = "Lsnode-Commit"
	HeaderTime     = "Lsnode-Time"
	HeaderReadOnly = "Lsnode-Read-Only" // forbids writes even if the token allows them
)

// SyncProtocol names the protocol to which a connection is upgraded for repeated syncs. Each line from the
// client requests one sync. The node responds with a line that holds the status code and JSON body of the
// equivalent HTTP response. This takes a fraction of the CPU time of an HTTP request.
//
// A line may hold the parameters "file" and "path".
const SyncProtocol = "lsnode-sync"

// MaxPathHint limits the part of a path that a request carries. It exceeds the part that can form a database's name.
const MaxPathHint = 256

// EventBuffer is the number of buffered bytes at which an event stream is flushed.
const EventBuffer = 64 << 10
