//go:build linux && cgo

package setup

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/textfile"
)

const (
	siteFormat  = 1
	maxSiteFile = 16 << 20
	// exportCommand is the command that writes a site file, quoted for messages.
	exportCommand = `"lsnode setup --export -o FILE"`
)

// siteFile holds everything that lsnode needs to add a host to a cluster, or to recover that cluster.
type siteFile struct {
	Format   int       `json:"format"`
	Cluster  string    `json:"cluster"`
	Exported time.Time `json:"exported"`
	Token    string    `json:"token"`
	// Settings has the key at which older versions expect a string. They therefore reject the file, instead of
	// ignoring its token.
	Settings sharedSettings `json:"config"`
	Archive  siteArchive    `json:"archive"`
	Source   siteSource     `json:"source"`
}

// siteArchive is the cluster's archive. Only a recovery applies it, because a running cluster may have moved on.
type siteArchive struct {
	URLs       []string `json:"urls,omitempty"`
	Recipients []string `json:"recipients,omitempty"`
	Votes      *bool    `json:"votes,omitempty"` // nil if unknown
}

// siteSource describes the host that exported a site file.
type siteSource struct {
	Host      string   `json:"host"`
	Addresses []string `json:"addresses,omitempty"` // without ports
	DropIns   []string `json:"drop_ins,omitempty"`  // the names of the operator's own
}

// siteOmittedKeys lists the settings that a site file's configuration never has.
var siteOmittedKeys = slices.Concat(unsharedKeys, traits.With(traits.Perishable))

var (
	errEmptyExport = errors.New("the file is empty; create it on a member with " + exportCommand)
	// errNotAnExport replaces the decoder's errors, which could quote a secret.
	errNotAnExport = errors.New("the file is damaged, or is not the output of " + exportCommand)
)

// readExport returns either a site file or the unversioned settings of deploy/hosts.sh.
func readExport(path string) (*siteFile, *sharedSettings, error) {
	text, err := textfile.Read(path, maxSiteFile)
	if err != nil {
		return nil, nil, err
	}
	data := []byte(text)
	var head struct {
		Format int `json:"format"`
		Config any `json:"config"`
	}
	switch {
	case len(bytes.TrimSpace(data)) == 0:
		return nil, nil, errEmptyExport
	case json.Unmarshal(data, &head) != nil:
		return nil, nil, errNotAnExport
	case head.Format > siteFormat:
		return nil, nil, fmt.Errorf("the file has format %d, which is newer than this lsnode; install the cluster's version", head.Format)
	case head.Config == nil:
		return nil, nil, errNotAnExport
	case head.Format == 0:
		var shared sharedSettings
		if json.Unmarshal(data, &shared) != nil {
			return nil, nil, errNotAnExport
		}
		return nil, &shared, nil
	}
	var site siteFile
	if json.Unmarshal(data, &site) != nil || site.Cluster == "" {
		return nil, nil, errNotAnExport
	}
	if _, err := secure.ParseToken(site.Token); err != nil {
		return nil, nil, errNotAnExport
	}
	return &site, nil, nil
}
