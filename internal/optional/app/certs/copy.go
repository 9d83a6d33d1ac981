package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/node/config"
)

const (
	copyFile    = "https.json" // in the data directory; holds a [hostCopy]
	fileVersion = 1            // of copyFile and flagsFile
)

// hostCopy is the record as this host last saw it.
type hostCopy struct {
	Version   int         `json:"version"`
	Cluster   string      `json:"cluster"`
	Recovered uint64      `json:"recovered,omitempty"` // see [state.State]
	Record    state.HTTPS `json:"record"`

	parsed []*tls.Certificate // Record.Certificates, by index
}

// readCopy returns the copy in a data directory. It is empty if the cluster has no record.
func readCopy(dataDir string) (*hostCopy, error) {
	c := new(hostCopy)
	err := durable.ReadJSON(filepath.Join(dataDir, copyFile), fileVersion, c)
	if err == nil {
		err = c.parse()
	}
	if err != nil {
		return new(hostCopy), err
	}
	return c, nil
}

// write stores the copy, so that only the node's user can read it.
func (c *hostCopy) write(dataDir string) error {
	path := filepath.Join(dataDir, copyFile)
	if c.Record.Revision == 0 {
		return durable.Remove(path)
	}
	return durable.WriteJSON(path, c, 0o600)
}

func (c *hostCopy) parse() error {
	for _, cert := range c.Record.Certificates {
		pair, err := keyPair(cert)
		if err != nil {
			return fmt.Errorf("read the certificate for %v: %w", cert.Names, err)
		}
		c.parsed = append(c.parsed, pair)
	}
	return nil
}

func keyPair(cert state.Certificate) (*tls.Certificate, error) {
	if len(cert.Chain) == 0 {
		return nil, errors.New("its chain is empty")
	}
	leaf, leafErr := x509.ParseCertificate(cert.Chain[0])
	key, keyErr := x509.ParsePKCS8PrivateKey(cert.Key)
	return &tls.Certificate{Certificate: cert.Chain, PrivateKey: key, Leaf: leaf}, errors.Join(leafErr, keyErr)
}

// isBehind reports whether the state's record replaces the copy. A starting node's state can be older than its copy.
// Revisions are not comparable across a recovery from quorum loss, so the state must then be current.
func (c *hostCopy) isBehind(s *state.State, caughtUp func() bool) bool {
	switch {
	case c.Record.Revision == 0:
		return s.HTTPS.Revision > 0
	case c.Recovered == s.Recovered:
		return s.HTTPS.Revision > c.Record.Revision
	}
	return caughtUp()
}

// flagsIn returns the flags that would produce a record.
func flagsIn(h state.HTTPS) Flags {
	if len(h.Names) == 0 {
		return Flags{Names: []string{config.HTTPSOff}, Directory: h.Directory}
	}
	return Flags{Names: h.Names, Directory: h.Directory}
}

// ClusterFlags returns the cluster's names and directory, as the node in a data directory last saw them. The node may be
// stopped. The result is zero if the cluster has never had them.
func ClusterFlags(dataDir string) (Flags, error) {
	c, err := readCopy(dataDir)
	if err != nil || c.Record.Revision == 0 {
		return Flags{}, err
	}
	return flagsIn(c.Record), nil
}
