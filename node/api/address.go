package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// addressFile is where, in its data dir, a running node says on which address
// its endpoints are; TokenFile is where it keeps the cluster's token.
const (
	addressFile = "http.json"
	TokenFile   = "cluster.token"
)

// ErrNoAddress: no node has left its address in that data dir.
var ErrNoAddress = errors.New("no node has left its address there")

// addressVersion is the version of the file.
const addressVersion = 1

// Endpoint is where a running node's endpoints are, as it leaves it in its data dir.
type Endpoint struct {
	Version int    `json:"version,omitempty"` // of the file; one without is of the first
	Address string `json:"address"`           // HOST:PORT; that it listens on, or, once read, one to dial on this host
	Pin     string `json:"pin,omitempty"`     // the certificate's key has this digest; empty: plain HTTP
	Closed  bool   `json:"closed,omitempty"`  // reading needs a token too
}

// WriteAddress leaves the address of endpoints without TLS in a data dir, as
// [WriteEndpoint] does.
func WriteAddress(dataDir string, address net.Addr) error {
	return WriteEndpoint(dataDir, Endpoint{Address: address.String()})
}

// WriteEndpoint leaves in its data dir where a node's endpoints are. The file is
// replaced as a whole. It need not survive a power loss: the next start writes it
// anew.
func WriteEndpoint(dataDir string, e Endpoint) error {
	e.Version = addressVersion
	body, err := json.Marshal(e)
	if err == nil {
		err = replaceFile(filepath.Join(dataDir, addressFile), append(body, '\n'), 0o644)
	}
	if err != nil {
		return fmt.Errorf("write http address: %w", err)
	}
	return nil
}

// replaceFile gives a file new content at once; never is a part of it there.
func replaceFile(path string, body []byte, mode fs.FileMode) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	_, writeErr := f.Write(body)
	if err := errors.Join(writeErr, f.Chmod(mode), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

// ReadAddress returns the address of [ReadEndpoint].
func ReadAddress(dataDir string) (string, error) {
	e, err := ReadEndpoint(dataDir)
	return e.Address, err
}

// ReadEndpoint returns what the node of a data dir left there. The node may have
// stopped since. It wraps [ErrNoAddress] if there is none.
func ReadEndpoint(dataDir string) (Endpoint, error) {
	body, err := os.ReadFile(filepath.Join(dataDir, addressFile))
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
			fmt.Errorf("read http address in %s: version is %d, this program knows %d: the node there is a later lsnode, use its program",
				filepath.Join(dataDir, addressFile), e.Version, addressVersion)
	}
	if e.Address, err = DialAddress(e.Address); err != nil {
		return Endpoint{}, err
	}
	return e, nil
}

// ParseURL reads HOST:PORT, http://HOST:PORT or https://HOST:PORT into what
// [DialAddress] makes of it, and whether it is the last. With a scheme the port may
// be left out.
func ParseURL(text string) (address string, secure bool, err error) {
	rest, secure := strings.CutPrefix(text, "https://")
	if secure || strings.HasPrefix(text, "http://") {
		u, err := url.Parse(text)
		if err != nil || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" || u.RawQuery != "" || u.Fragment != "" ||
			u.User != nil {
			return "", false, fmt.Errorf("read address %q: want HOST:PORT or https://HOST:PORT", text)
		}
		rest = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), map[bool]string{false: "80", true: "443"}[secure]))
	} else if strings.Contains(text, "/") {
		return "", false, fmt.Errorf("read address %q: want HOST:PORT or https://HOST:PORT", text)
	}
	address, err = DialAddress(rest)
	return address, secure, err
}

// DialAddress turns the address that a server listens on into one to dial on
// the same host: an unspecified host becomes loopback.
func DialAddress(address string) (string, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return "", fmt.Errorf("read address %q: want HOST:PORT", address)
	}
	// A listener on [::] takes IPv4 as well, also where IPv6 has no loopback.
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), nil
}

// ReadToken returns the cluster's token from a file, without the white space
// around it.
func ReadToken(path string) (string, error) {
	body, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("read token: %w", err)
	}
	token := strings.TrimSpace(string(body))
	if token == "" {
		return "", fmt.Errorf("read token: %s is empty", path)
	}
	return token, nil
}
