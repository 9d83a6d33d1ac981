package stream

import (
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/walstream"
)

const (
	subjectRoot   = "lsnode."
	maxClusterLen = 128
)

// validCluster reports whether id is a valid cluster ID: 1 to 128 ASCII letters, digits, hyphens and
// underscores. Such an ID is safe to use as one token of a NATS subject.
func validCluster(id string) bool {
	const allowed = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"
	return id != "" && len(id) <= maxClusterLen && strings.TrimLeft(id, allowed) == ""
}

// subject returns the NATS subject of a database, lsnode.CLUSTER.DB. Dots separate tokens in NATS, so each dot
// in the database name is replaced by a tilde, which valid names never contain.
func subject(cluster, db string) string {
	return subjectRoot + cluster + "." + strings.ReplaceAll(db, ".", "~")
}

// subjectAll returns a wildcard subject that matches all databases of a cluster.
func subjectAll(cluster string) string { return subjectRoot + cluster + ".*" }

// Deltas have subjects of their own, so that each follower chooses its form.
const (
	// embeddedDeltaRoot starts a delta subject on the embedded server. No subscription of an older node matches
	// it. The server carries only one cluster, so the subject omits the ID, which would be sent with every
	// message.
	embeddedDeltaRoot = "d."
	// externalDeltaMark ends a delta subject on an external server, where permissions may allow nothing but
	// lsnode.CLUSTER.*. Valid database names never contain it.
	externalDeltaMark = "+"
)

// deltaSubject returns the NATS subject of a database's deltas.
func deltaSubject(cluster, db string, external bool) string {
	if external {
		return subject(cluster, db) + externalDeltaMark
	}
	return embeddedDeltaRoot + strings.ReplaceAll(db, ".", "~")
}

func isDeltaSubject(subj string) bool {
	return strings.HasPrefix(subj, embeddedDeltaRoot) || strings.HasSuffix(subj, externalDeltaMark)
}

// databaseOf returns the name of the database that a NATS subject refers to. It fails if subj is not the
// subject of a database in the given cluster.
func databaseOf(cluster, subj string) (string, error) {
	token, ok := strings.CutPrefix(subj, embeddedDeltaRoot)
	if !ok {
		token, ok = strings.CutPrefix(strings.TrimSuffix(subj, externalDeltaMark), subjectRoot+cluster+".")
	}
	db := strings.ReplaceAll(token, "~", ".")
	if !ok || strings.Contains(token, ".") || !walstream.ValidName(db) {
		return "", fmt.Errorf("read subject %q: not a database subject of this cluster", subj)
	}
	return db, nil
}
