package sftp

import (
	"bytes"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/lsnode/lsnode/internal/sys/shellword"
)

// hostVerifier checks the server's host key against known_hosts files.
type hostVerifier struct {
	address string
	// files holds the paths of the known_hosts files. Error messages suggest adding a new host key to the first
	// file.
	files []string
	check ssh.HostKeyCallback
}

func (s *Store) loadKnownHosts() (*hostVerifier, error) {
	k := &hostVerifier{address: s.address}
	if s.options.KnownHosts != "" {
		file, err := expand(s.options.KnownHosts)
		if err != nil {
			return nil, err
		}
		k.files = []string{file}
	} else {
		if home, err := os.UserHomeDir(); err == nil {
			k.files = append(k.files, filepath.Join(home, ".ssh", "known_hosts"))
		}
		k.files = append(k.files, "/etc/ssh/ssh_known_hosts")
	}
	var exists []string
	for _, file := range k.files {
		if _, err := os.Stat(file); err == nil {
			exists = append(exists, file)
		}
	}
	var err error
	if k.check, err = knownhosts.New(exists...); err != nil {
		return nil, trustErrorf("read known hosts: %w", err)
	}
	return k, nil
}

// algorithms returns the host key algorithms to negotiate, or nil to allow any. If known_hosts has keys for the
// server, it allows just their types, because a key of another type would look like a changed key. It returns
// nil if known_hosts names a certificate authority for the server.
func (k *hostVerifier) algorithms() []string {
	dummyKey, err := ssh.NewPublicKey(ed25519.PublicKey(make([]byte, ed25519.PublicKeySize)))
	if err != nil {
		return nil
	}
	var found *knownhosts.KeyError
	if !errors.As(k.check(k.address, &net.TCPAddr{}, dummyKey), &found) {
		return nil
	}
	var all []string
	for _, want := range found.Want {
		if isAuthority(want) {
			return nil
		}
		kinds := []string{want.Key.Type()}
		if kinds[0] == ssh.KeyAlgoRSA {
			kinds = []string{ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
		}
		for _, kind := range kinds {
			if !slices.Contains(all, kind) {
				all = append(all, kind)
			}
		}
	}
	return all
}

// isAuthority reports whether k is a @cert-authority entry, which can vouch for keys of any type.
func isAuthority(k knownhosts.KnownKey) bool {
	text, err := os.ReadFile(k.Filename)
	lines := bytes.Split(text, []byte("\n"))
	return err == nil && k.Line <= len(lines) &&
		bytes.HasPrefix(bytes.TrimSpace(lines[k.Line-1]), []byte("@cert-authority"))
}

// verify is the SSH host key callback. For an unknown or changed key, its error includes the shell command
// that trusts the key.
func (k *hostVerifier) verify(address string, remote net.Addr, key ssh.PublicKey) error {
	err := k.check(address, remote, key)
	if err == nil {
		return nil
	}
	add := fmt.Sprintf("echo %s >>%s", shellword.Quote(knownhosts.Line([]string{address}, key)), shellword.Quote(k.files[0]))
	if _, err := os.Stat(filepath.Dir(k.files[0])); err != nil {
		add = fmt.Sprintf("mkdir -p %s && %s", shellword.Quote(filepath.Dir(k.files[0])), add)
	}
	shown := key.Type() + " " + ssh.FingerprintSHA256(key)
	var found *knownhosts.KeyError
	switch {
	case !errors.As(err, &found):
		return trustErrorf("verify host key %s: %w", shown, err)
	case len(found.Want) == 0:
		return trustErrorf("the server's host key is not in %s; if %s is the correct key, run: %s",
			strings.Join(k.files, ", "), shown, add)
	}
	was := found.Want[0]
	return trustErrorf("the server's host key %s differs from line %d of %s, which may indicate a man-in-the-middle attack; "+
		"if the server has a new key, run: ssh-keygen -R %s -f %s && %s",
		shown, was.Line, was.Filename,
		shellword.Quote(knownhosts.Normalize(address)), shellword.Quote(was.Filename), add)
}
