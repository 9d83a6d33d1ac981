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

// restoreTail holds a database's most recent commits, so that they can be restored after all hosts are lost. It
// is stored as JSON in [archivevoter.Tail.Open].
//
// It has its own encryption key, which is stored in the archive. The hosts' key must not be stored there,
// because it also decrypts the Raft state.
type restoreTail struct {
	// Epoch and TXID identify the last stored commit. They are not encrypted. The commit's checksum is left
	// out, because an unencrypted checksum would leak information about the database's content.
	Epoch uint64 `json:"epoch"`
	TXID  uint64 `json:"txid"`
	// Key is an object name, not a secret. The named object in the archive contains the secret that decrypts
	// the Sealed field.
	Key string `json:"key"`
	// Sealed is an encrypted [archivevoter.Tail], which lists a database's most recent commits. Large commits
	// are stored as separate objects, encrypted with the same secret.
	Sealed []byte `json:"sealed"`
}

// maxRestoreTail limits the decompressed size of a list of recent commits that a restore reads. The limit is
// high because the list keeps growing while archiving is stalled.
const maxRestoreTail = 256 << 20

// deriveRestoreKey derives a second encryption key from the cluster's secret voterKey. A restore uses the
// second key to decrypt the most recent commits. That key does not reveal voterKey.
func deriveRestoreKey(voterKey []byte) []byte {
	key, err := hkdf.Key(sha256.New, voterKey, nil, "lsnode: who restores the archive", archivevoter.KeySize)
	if err != nil {
		panic(err) // fails only for an invalid key length
	}
	return key
}

// unarchived returns the part of t, a list of recent commits, that is not fully archived yet.
func (m *Builder) unarchived(db string, t archivevoter.Tail) archivevoter.Tail {
	archived := m.cfg.Archived(db)
	t.Open = nil
	for len(t.Parts) > 0 && t.Parts[0].To.Compare(archived) <= 0 {
		t.Archived, t.Parts = t.Parts[0].To, t.Parts[1:]
	}
	return t
}

// encodeRestoreTail encodes a database's recent commits as a JSON [restoreTail], the format that a restore
// reads. It omits commits that are already archived, and returns nil if none remain.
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

// publishRestoreKey uploads restoreKey to the archive, where a restore can find it after all hosts are lost. It
// returns the object's name.
//
// Each new primary uploads restoreKey once. An earlier upload is not reused, because the keys that encrypt the
// archive may have changed.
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

// Referenced returns the names of the stored objects that are needed to read the given commits. This includes
// objects that hold a decryption key.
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
