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
	"regexp"
	"strings"
	"time"

	"github.com/lsnode/lsnode/walstream/durable"
)

// ErrOtherCluster is wrapped when a data dir that belongs to one cluster is
// asked to belong to another.
var ErrOtherCluster = errors.New("the data dir belongs to another cluster")

const (
	fileName    = "identity.json"
	fileVersion = 1
	// witnessVersion is that of a witness's file: a program that knows no witnesses
	// would make a copy of every database there.
	witnessVersion = 2
	maxFileSize    = 64 << 10
)

// Identity is who a data dir is. Its methods must not be called by several
// goroutines at once.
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

// Load reads the identity of a data dir, or makes it in one that has none. The
// caller holds the [Lock]. On return the identity is durable.
func Load(dataDir string) (*Identity, error) {
	f, err := peek(dataDir)
	if err != nil {
		return nil, err
	}
	id := &Identity{path: filepath.Join(dataDir, fileName), file: f}
	if f.Node == "" { // a file that is there has one
		if err := id.save("make identity", file{Version: fileVersion, Node: NewID(), Created: time.Now().UTC()}); err != nil {
			return nil, err
		}
	}
	return id, nil
}

// ClusterOf returns the ID of the cluster that a data dir belongs to, or "" for one that is
// fresh or not there. Nothing is made.
func ClusterOf(dataDir string) (string, error) {
	f, err := peek(dataDir)
	return f.Cluster, err
}

// peek reads who a data dir is: the zero value for one without an identity. Nothing is changed,
// and no lock is needed.
func peek(dataDir string) (file, error) {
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

// save makes a file the identity's, once it is durable.
func (id *Identity) save(doing string, next file) error {
	if err := durable.WriteJSON(id.path, next, 0o600); err != nil {
		return fmt.Errorf("%s: %w", doing, err)
	}
	id.file = next
	return nil
}

// Node returns the node's ID.
func (id *Identity) Node() string { return id.file.Node }

// Cluster returns the ID of the cluster that the data dir belongs to, or "" if
// it belongs to none yet.
func (id *Identity) Cluster() string { return id.file.Cluster }

// Witness tells whether the node is one that keeps no databases.
func (id *Identity) Witness() bool { return id.file.Witness }

// IsWitness tells whether a data dir is that of such a node; one without an identity is
// none. Nothing is changed, and no lock is needed.
func IsWitness(dataDir string) (bool, error) {
	f, err := peek(dataDir)
	return f.Witness, err
}

// SetWitness records whether the node is one that keeps no databases; durable on
// return.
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

// SetCluster records the cluster that the data dir belongs to from now on;
// durable on return. Recording the same again does nothing; another one is
// refused with [ErrOtherCluster].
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

// ClearCluster makes the data dir belong to no cluster; durable on return.
func (id *Identity) ClearCluster() error {
	next := id.file
	next.Cluster = ""
	return id.save("clear cluster", next)
}

var (
	idEncoding = base32.HexEncoding.WithPadding(base32.NoPadding)
	idPattern  = regexp.MustCompile(`^[0-9a-v]{26}$`)
)

// NewID returns a new random ID of 128 bits, for a node or a cluster: 26
// letters and digits.
func NewID() string {
	b := make([]byte, 16)
	rand.Read(b) // never returns an error
	return strings.ToLower(idEncoding.EncodeToString(b))
}

// ValidID tells whether s has the form that [NewID] makes.
func ValidID(s string) bool { return idPattern.MatchString(s) }

// parse decodes identity.json. Unknown fields of the same version are refused:
// a later version that adds one must say so, since writing the file back would
// lose it.
func parse(data []byte) (file, error) {
	var version struct {
		Version int  `json:"version"`
		Witness bool `json:"witness"`
	}
	if err := json.Unmarshal(data, &version); err != nil {
		return file{}, err
	}
	if v := version.Version; v != fileVersion && (v != witnessVersion || !version.Witness) {
		return file{}, fmt.Errorf("version is %d, this program knows %d: a later lsnode wrote it, upgrade this one", v,
			fileVersion)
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
		return nil, fmt.Errorf("read %s: %d bytes is more than it can have", path, info.Size())
	}
	return os.ReadFile(path)
}
