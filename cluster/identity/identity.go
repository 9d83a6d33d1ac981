package identity

import (
	"bytes"
	"crypto/rand"
	"encoding/base32"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// ErrOtherCluster is wrapped when a data directory already belongs to a different cluster.
var ErrOtherCluster = errors.New("the data directory belongs to another cluster")

const (
	fileName    = "identity.json"
	fileVersion = 1
	// witnessVersion is the version of identity.json on a witness, a voter that stores no databases. Older
	// binaries reject this version. That is intended, because they would replicate every database to the
	// witness.
	witnessVersion = 2
	maxFileSize    = 64 << 10
)

// Identity holds the node ID and cluster ID of a data directory. It is not safe for concurrent use.
type Identity struct {
	path string
	file file
}

// file is the format of identity.json.
type file struct {
	Version int       `json:"version"`
	Node    string    `json:"node"`
	Cluster string    `json:"cluster,omitempty"`
	Witness bool      `json:"witness,omitempty"`
	Created time.Time `json:"created"`
}

// Load reads the identity of a data directory, creating it if there is none. The caller must hold the
// [Lock]. The identity is durable on return.
func Load(dataDir string) (*Identity, error) {
	f, err := readFile(dataDir)
	if err != nil {
		return nil, err
	}
	id := &Identity{path: filepath.Join(dataDir, fileName), file: f}
	// An empty node ID means that there is no identity file yet. An existing file without an ID would have
	// caused an error above.
	if f.Node == "" {
		if err := id.save("create identity", file{Version: fileVersion, Node: NewID(), Created: time.Now().UTC()}); err != nil {
			return nil, err
		}
	}
	return id, nil
}

// ClusterOf returns the ID of the cluster to which a data directory belongs. It returns "" if the directory is
// missing or belongs to no cluster. It creates nothing.
func ClusterOf(dataDir string) (string, error) {
	f, err := readFile(dataDir)
	return f.Cluster, err
}

// readFile reads identity.json and returns the zero value if it does not exist. It changes nothing and
// needs no lock.
func readFile(dataDir string) (file, error) {
	path := filepath.Join(dataDir, fileName)
	data, err := readSmall(path)
	if errors.Is(err, fs.ErrNotExist) {
		return file{}, nil
	}
	if err != nil {
		return file{}, fmt.Errorf("read identity: %w", err)
	}
	f, err := parse(data)
	if err != nil {
		return file{}, fmt.Errorf("read identity %s: %w", path, err)
	}
	return f, nil
}

// save durably writes the given contents to identity.json, and then updates the copy in memory. The op argument
// names the operation in errors.
func (id *Identity) save(op string, next file) error {
	if err := durable.WriteJSON(id.path, next, 0o600); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	id.file = next
	return nil
}

// Node returns the node's ID.
func (id *Identity) Node() string { return id.file.Node }

// Cluster returns the ID of the cluster to which the data directory belongs, or "" if there is none yet.
func (id *Identity) Cluster() string { return id.file.Cluster }

// Witness reports whether the node is a witness, which stores no databases.
func (id *Identity) Witness() bool { return id.file.Witness }

// IsWitness reports whether a data directory belongs to a witness. It returns false if there is no
// identity. It changes nothing and needs no lock.
func IsWitness(dataDir string) (bool, error) {
	f, err := readFile(dataDir)
	return f.Witness, err
}

// SetWitness durably records whether the node is a witness.
func (id *Identity) SetWitness(witness bool) error {
	if id.file.Witness == witness {
		return nil
	}
	next := id.file
	next.Witness, next.Version = witness, fileVersion
	if witness {
		next.Version = witnessVersion
	}
	return id.save("set witness", next)
}

// SetCluster durably records the cluster to which the data directory belongs. Setting the same ID again has
// no effect, and a different ID fails with [ErrOtherCluster].
func (id *Identity) SetCluster(cluster string) error {
	if !ValidID(cluster) {
		return fmt.Errorf("set cluster: %q is not an ID", cluster)
	}
	if id.file.Cluster == cluster {
		return nil
	}
	if id.file.Cluster != "" {
		return fmt.Errorf("set cluster to %s: %w, %s", cluster, ErrOtherCluster, id.file.Cluster)
	}
	next := id.file
	next.Cluster = cluster
	return id.save("set cluster", next)
}

// Renew durably replaces the node's ID with a new one. The data directory must have no Raft state.
func (id *Identity) Renew() error {
	next := id.file
	next.Node, next.Created = NewID(), time.Now().UTC()
	return id.save("renew identity", next)
}

// ClearCluster durably removes the cluster ID.
func (id *Identity) ClearCluster() error {
	next := id.file
	next.Cluster = ""
	return id.save("clear cluster", next)
}

var (
	idEncoding = base32.HexEncoding.WithPadding(base32.NoPadding)
	idPattern  = lazyregexp.New(`^[0-9a-v]{26}$`)
)

// NewID returns a new random ID of 128 bits, for a node or a cluster: 26
// letters and digits.
func NewID() string {
	b := make([]byte, 16)
	rand.Read(b) // never returns an error
	return strings.ToLower(idEncoding.EncodeToString(b))
}

// ValidID reports whether s has the format that [NewID] produces.
func ValidID(s string) bool { return idPattern.MatchString(s) }

// parse decodes identity.json. It rejects unknown fields, because rewriting the file would lose them. A
// release that adds a field must therefore raise the version.
func parse(data []byte) (file, error) {
	var version struct {
		Version int  `json:"version"`
		Witness bool `json:"witness"`
	}
	if err := json.Unmarshal(data, &version); err != nil {
		return file{}, err
	}
	switch v := version.Version; {
	case v > witnessVersion:
		return file{}, fmt.Errorf("written by a newer lsnode (format version %d, supported up to %d); upgrade this node", v,
			witnessVersion)
	case v != fileVersion && (v != witnessVersion || !version.Witness):
		return file{}, fmt.Errorf("file is damaged: format version %d is not valid for this node", v)
	}
	var f file
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&f); err != nil {
		return file{}, err
	}
	if !ValidID(f.Node) {
		return file{}, fmt.Errorf("%q is not a node ID", f.Node)
	}
	if f.Cluster != "" && !ValidID(f.Cluster) {
		return file{}, fmt.Errorf("%q is not a cluster ID", f.Cluster)
	}
	return f, nil
}

func readSmall(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.Size() > maxFileSize {
		return nil, fmt.Errorf("read %s: file is too large (%d bytes)", path, info.Size())
	}
	return os.ReadFile(path)
}
