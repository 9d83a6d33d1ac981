// Package certs gives every host the same certificate, which the primary obtains and renews through ACME.
//
// The names, the account's key, the certificates and the backoff form one record in the cluster state, [state.HTTPS].
// Each host keeps a private copy of the record, because a node that starts without a quorum does not replay its Raft log.
//
// The response to an HTTP challenge depends only on its token and the account's key, so every host responds by itself. The
// primary uses that to check a name: it requests a challenge of its own under the name, and only this cluster knows the
// response. A staging copy or a rehearsal has another key, so it never contacts the authority.
//
// These rules protect the authority's limits:
//   - A name is ordered only after it has passed the check. A name that is still served with a certificate of this cluster
//     skips the check, because the primary may be unable to reach its own public address.
//   - Each order is recorded before it begins, together with the earliest time for the next one.
//   - Those times come from the authority's clock, so a host's wrong clock neither shortens a wait nor makes a certificate due.
//   - A name that the authority rejects is left out until the other names are served.
//   - A failed order keeps its valid authorizations, so no name is validated twice because another has failed.
//
// The record names the cluster token under which it holds its keys. When a rotation has ended, one command replaces the account,
// marks the certificates as exposed, and names the new token, so each rotation has that effect once. The old certificates stay in
// use until the new one arrives.
//
// The files plan.go, rotation.go, flags.go and findings.go make the decisions, and are pure. Package proxy owns the listener.
package certs
