// Package owner records which cluster owns an archive, so that no other cluster writes to it. The record is the
// object cluster.json. It holds the cluster's ID and a proof that the cluster knows its secret token:
//
//	cluster.json  {version, cluster, proof}
//	proof = HMAC-SHA256(archive key derived from the cluster's token, cluster ID)
//
// A cluster claims an unowned archive by writing this record. It does not touch another cluster's archive
// unless the operator asks it to adopt that archive. cluster.json is only created or replaced by
// compare-and-swap, so if two clusters race for an archive, one wins and the other gets an error.
//
// Rotating the cluster's token changes the proof in two steps. First, [Share] stores proofs for both the new
// and the old token, so that a node with either token recognizes the archive. Later, [Retire] removes the old
// token's proof.
//
//	old proof ── Share ──▶ new and old proofs ── Retire ──▶ new proof
//
// If all nodes are lost, a new cluster can be bootstrapped from the archive. It keeps the old cluster's ID, but
// starts above a minimum epoch that it records in cluster.json ([Owner.Floor]). A cluster that started below
// that minimum may not write. This locks out the old cluster if its nodes come back.
//
// The proof is not access control: anyone with write access to the store can replace it. It only prevents a
// cluster from mistaking another cluster's archive for its own.
package owner
