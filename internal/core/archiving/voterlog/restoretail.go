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
// is stored as JSON in the Open field of [archivevoter.Tail].
//
// The commits are encrypted with a dedicated restore key. That key is stored in the archive, protected by the
// archive's encryption, if any. The hosts' own key cannot be stored there, because it also decrypts the Raft
// state.
type restoreTail struct {
	// Epoch and TXID identify the last stored commit. They are not encrypted. The commit's checksum is left
	// out, because an unencrypted checksum would leak information about the database's content.
	Epoch uint64 `json:"epoch"`
	TXID  uint64 `json:"txid"`
	// Key is the name of the archive object that contains the secret for decrypting the Sealed field.
	Key string `json:"key"`
	// Sealed is an encrypted [archivevoter.Tail], which lists a database's most recent commits. Large commits
	// are stored as separate objects. One secret decrypts both the list and those objects.
	Sealed []byte `json:"sealed"`
}

// maxRestoreTail limits the decompressed size of a list of recent commits that a restore reads. The limit is
// high because the list keeps growing while archiving is stalled.
const maxRestoreTail = 256 << 20

// deriveRestoreKey returns the key that a restore needs to decrypt the commits in the archive voter. The result
// is derived from voterKey, a secret of the cluster, and does not reveal that secret.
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

// encodeRestoreTail takes a list of db's recent commits and encrypts the unarchived part, so that a restore can
// recover those commits. It returns a [restoreTail] encoded as JSON, or nil if all the commits are archived.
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

// publishRestoreKey uploads restoreKey to the archive and returns the object's name. After all hosts are lost,
// a restore needs restoreKey to decrypt the latest commits.
//
// Each new primary uploads it once more, because the archive's own encryption keys may have changed since the
// last upload.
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

// Referenced takes each database's list of stored commits, and returns the names of the objects that those
// lists refer to. Each object contains a chunk of the transaction log, or a key for decrypting chunks.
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

// associatedData returns the additional authenticated data for encrypting a database's commits. It binds the
// ciphertext to the archive voter's ID and the database name, so that decryption fails for any other voter or
// database.
func associatedData(id, db string) []byte { return []byte(id + " " + db) }
