package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/internal/core/httpwire"
	"github.com/lsnode/lsnode/internal/sys/atomicfile"
	"github.com/lsnode/lsnode/internal/sys/ownedfile"
	"github.com/lsnode/lsnode/internal/sys/textfile"
)

// Files in the data directory: addressFile records the running node's HTTP address, and TokenFile holds the
// cluster token.
const (
	addressFile = "http.json"
	TokenFile   = "cluster.token"
)

// ErrNoAddress means that no node has recorded its address in the data directory.
var ErrNoAddress = errors.New("no node has recorded its address there")

// addressVersion is the format version of addressFile.
const addressVersion = 1

// Endpoint describes how to reach a running node's HTTP API. The node stores it in its data directory.
type Endpoint struct {
	Version int `json:"version,omitempty"` // file format version; absent means 1
	// Address is the listen address, HOST:PORT. [ReadEndpoint] converts it to an address that can be dialed on
	// this host.
	Address string `json:"address"`
	Pin     string `json:"pin,omitempty"`    // digest of the certificate's public key; empty for plain HTTP
	Closed  bool   `json:"closed,omitempty"` // true if a token is required even to read status
}

// WriteEndpoint atomically records e in the data directory. The file need not survive a power loss, because
// the node rewrites it at every start.
func WriteEndpoint(dataDir string, e Endpoint) error {
	e.Version = addressVersion
	body, err := json.Marshal(e)
	if err == nil {
		err = atomicfile.WriteFile(filepath.Join(dataDir, addressFile), append(body, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("write http address: %w", err)
	}
	return nil
}

// ReadEndpoint returns the endpoint recorded in a data directory. The node may have stopped since recording
// it. If there is no record, the error wraps [ErrNoAddress]. Root rejects the same links as in [LocalToken].
func ReadEndpoint(dataDir string) (Endpoint, error) {
	body, err := ownedfile.Read(dataDir, addressFile)
	if errors.Is(err, fs.ErrNotExist) {
		return Endpoint{}, fmt.Errorf("read http address in %s: %w", dataDir, ErrNoAddress)
	}
	if err != nil {
		return Endpoint{}, fmt.Errorf("read http address: %w", err)
	}
	var e Endpoint
	if err := json.Unmarshal(body, &e); err != nil {
		return Endpoint{}, fmt.Errorf("read http address in %s: %w", filepath.Join(dataDir, addressFile), err)
	}
	if e.Version > addressVersion {
		return Endpoint{},
			fmt.Errorf("read http address in %s: format version %d is not supported (expected %d); "+
				"use the newer lsnode binary that the node runs",
				filepath.Join(dataDir, addressFile), e.Version, addressVersion)
	}
	if e.Address, err = DialAddress(e.Address); err != nil {
		return Endpoint{}, err
	}
	return e, nil
}

// ParseURL parses HOST:PORT, http://HOST:PORT or https://HOST:PORT. It returns the address as converted by
// [DialAddress], and whether the scheme is https. The port is optional if there is a scheme.
func ParseURL(text string) (address string, secure bool, err error) {
	rest, secure := strings.CutPrefix(text, "https://")
	if secure || strings.HasPrefix(text, "http://") {
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" ||
			u.User != nil {
			return "", false, fmt.Errorf("invalid address %q: expected HOST:PORT or https://HOST:PORT", text)
		}
		rest = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[bool]string{false: "80", true: "443"}[secure]))
	} else if strings.Contains(text, "/") {
		return "", false, fmt.Errorf("invalid address %q: expected HOST:PORT or https://HOST:PORT", text)
	}
	address, err = DialAddress(rest)
	return address, secure, err
}

// DialAddress converts a listen address to an address that can be dialed on the same host: an unspecified
// host becomes 127.0.0.1.
func DialAddress(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", fmt.Errorf("invalid address %q: expected HOST:PORT", address)
	}
	// Use 127.0.0.1 for [::] too. A listener on [::] also accepts IPv4, and the host may have no IPv6 loopback
	// address.
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), nil
}

// maxSingleTokenFile limits a file with one token. It leaves room for comments.
const maxSingleTokenFile = 1 << 20

// ReadToken reads the cluster token from a file. It ignores surrounding white space, comments and a byte order
// mark. The file must contain exactly one token.
func ReadToken(path string) (string, error) {
	body, err := textfile.Read(path, maxSingleTokenFile)
	if err != nil {
		return "", fmt.Errorf("read token: %w", httpwire.HideTokenInPath(path, err))
	}
	return parseToken(path, body)
}

// LocalToken is like [ReadToken] for the cluster token in a data directory. Root rejects a link to a file that does not
// belong to the directory's owner, who could otherwise make it send any file's text to an address of their choice.
func LocalToken(dataDir string) (string, error) {
	body, err := ownedfile.Read(dataDir, TokenFile)
	if err != nil {
		return "", fmt.Errorf("read token: %w", err)
	}
	path := filepath.Join(dataDir, TokenFile)
	text, err := textfile.ReadAll(bytes.NewReader(body), path, maxSingleTokenFile)
	if err != nil {
		return "", fmt.Errorf("read token: %w", err)
	}
	return parseToken(path, text)
}

func parseToken(path, body string) (string, error) {
	var token string
	for number, line := range httpwire.TokenLines(body) {
		if token != "" {
			return "", fmt.Errorf("read token: %s:%d: the file must contain only one token", path, number)
		}
		token = line
	}
	if token == "" {
		return "", fmt.Errorf("read token: %s is empty", path)
	}
	return token, nil
}
