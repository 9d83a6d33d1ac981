package voterlog

import (
	"context"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"slices"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// restoreTail holds a database's most recent commits in a form that anyone who can read the archive can
// decrypt. It is stored as JSON in [archivevoter.Tail.Open].
//
// The cluster's hosts read their own copy of the same commits, encrypted with a key that only they have. A
// restore must work after all hosts are lost, so it cannot rely on that key. Storing the hosts' key in the
// archive would be unsafe, because it also decrypts the Raft state.
type restoreTail struct {
	// Epoch and TXID identify the last stored commit. They are not encrypted. The commit's checksum is left
	// out, because an unencrypted checksum would leak information about the database's content.
	Epoch uint64 `json:"epoch"`
	TXID  uint64 `json:"txid"`
	// Key is the name of the object in the archive that contains the decryption secret for these commits.
	Key string `json:"key"`
	// Sealed is an encrypted [archivevoter.Tail] that lists the commits. The secret that decrypts it also
	// decrypts the uploaded objects that the list refers to.
	Sealed []byte `json:"sealed"`
}

// maxRestoreTail limits the decompressed size of [restoreTail.Sealed]. The list grows for as long as archiving
// stalls, so the limit equals the one for the archive voter's entire state.
const maxRestoreTail = 256 << 20

// deriveRestoreKey returns the key with which a restore decrypts unarchived commits. The result does not reveal
// voterKey, the cluster's secret from which it is derived.
func deriveRestoreKey(voterKey []byte) []byte {
	key, err := hkdf.Key(sha256.New, voterKey, nil, "lsnode: who restores the archive", archivevoter.KeySize)
	if err != nil {
		panic(err) // fails only for an invalid key length
	}
	return key
}

// unarchived takes a list of a database's recent log records and removes the leading chunks that are already
// archived.
func (m *Builder) unarchived(db string, t archivevoter.Tail) archivevoter.Tail {
	archived := m.cfg.Archived(db)
	t.Open = nil
	for len(t.Parts) > 0 && t.Parts[0].To.Compare(archived) <= 0 {
		t.Archived, t.Parts = t.Parts[0].To, t.Parts[1:]
	}
	return t
}

// encodeRestoreTail takes a list of a database's recent commits and encrypts those that are not archived yet,
// so that a restore can read them. It returns a JSON [restoreTail], or nil if all the commits are archived.
func (m *Builder) encodeRestoreTail(ctx context.Context, db string, t archivevoter.Tail) ([]byte, error) {
	t = m.unarchived(db, t)
	if len(t.Parts) == 0 {
		return nil, nil
	}
	t.Parts = slices.Clone(t.Parts)
	for i, p := range t.Parts {
		t.Parts[i].Object, t.Parts[i].Copy = p.Copy, ""
	}
	restoreKey := deriveRestoreKey(m.cfg.Key)
	text, err := json.Marshal(t)
	if err != nil {
		return nil, err
	}
	o := restoreTail{Epoch: uint64(t.End().Epoch), TXID: uint64(t.End().TXID)}
	if o.Key, err = m.publishRestoreKey(ctx, restoreKey); err != nil {
		return nil, err
	}
	if o.Sealed, err = archivevoter.Seal(restoreKey, associatedData(m.cfg.ID, db), text); err != nil {
		return nil, err
	}
	return json.Marshal(o)
}

// publishRestoreKey uploads the secret with which a restore decrypts recent commits, and returns the object's
// name.
//
// The upload happens once per term as primary. In an encrypted archive, the object is encrypted to the
// archive's public keys. Each term uploads it again, because that set of keys may have changed.
func (m *Builder) publishRestoreKey(ctx context.Context, restoreKey []byte) (string, error) {
	m.publishMu.Lock()
	defer m.publishMu.Unlock()
	if m.restoreKeyObject == "" {
		key := archivevoter.Folder(m.cfg.ID) + "restore-" + rand.Text()
		if err := m.cfg.Publish(ctx, key, restoreKey); err != nil {
			return "", err
		}
		m.restoreKeyObject = key
	}
	return m.restoreKeyObject, nil
}

// Referenced returns the names of the objects that are needed to read the given commits. They are the uploaded
// chunks of log records, and the objects that contain the secret for decrypting those chunks in a restore.
func Referenced(held archivevoter.Held) map[string]bool {
	named := map[string]bool{}
	for _, t := range held {
		for _, p := range t.Parts {
			named[p.Object], named[p.Copy] = true, true
		}
		var o restoreTail
		if json.Unmarshal(t.Open, &o) == nil {
			named[o.Key] = true
		}
	}
	delete(named, "")
	return named
}

// associatedData returns the additional authenticated data for encrypting a database's commits. The commits are
// stored under a voter ID and a database name. Including both makes decryption fail if the ciphertext is moved
// elsewhere.
func associatedData(id, db string) []byte { return []byte(id + " " + db) }
