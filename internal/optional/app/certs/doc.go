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
//   - A name is ordered only after it has passed the check. A renewal skips the check, because a new primary may be unable
//     to reach its own public address.
//   - Each order is recorded before it begins, together with the earliest time for the next one.
//   - Those times come from the authority's clock, so a host's wrong clock neither shortens a wait nor makes a certificate due.
//   - A name that the authority rejects is left out until the other names are served, and it passes the check again.
//
// The files plan.go, flags.go and findings.go make the decisions, and are pure. Package proxy owns the listener.
package certs
