// Package owner records which cluster owns an archive, so that no other cluster writes to it.
//
//	cluster.json  {version, cluster, proof}
//	proof = HMAC-SHA256(archive key derived from the cluster's token, cluster ID)
//
// A cluster claims an unowned archive and later recognizes it by the ID and the proof. It does not touch
// another cluster's archive unless the operator asks it to adopt that archive. cluster.json is only created
// or replaced by compare-and-swap, so if two clusters race for an archive, one wins and the other gets an
// error.
//
// Token rotation changes the proof in two steps, so that either token works for a restore in between:
//
//	proof: old ── Share ──▶ proof: new, also: old ── Retire ──▶ proof: new
//
// A cluster that is bootstrapped from its archive keeps its ID and starts a new incarnation, whose epochs
// are above [Owner.Floor]. Primaries of earlier incarnations are rejected.
//
// The proof is not access control: anyone with write access to the store can replace it. It only prevents a
// cluster from mistaking another cluster's archive for its own.
package owner
