package sshserver

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// KeyFile returns the path of the private key that clients authenticate with.
func (s *Server) KeyFile() string { return filepath.Join(s.dir, "id_ed25519") }

// KnownHostsFile returns the path of a known_hosts file that contains the server's host key.
func (s *Server) KnownHostsFile() string { return filepath.Join(s.dir, "known_hosts") }

// LogFile returns the path of the server's log.
func (s *Server) LogFile() string { return filepath.Join(s.dir, "sshd.log") }

func (s *Server) hostKeyFile() string    { return filepath.Join(s.dir, "host_key") }
func (s *Server) secondKeyFile() string  { return filepath.Join(s.dir, "host_key_ecdsa") }
func (s *Server) authorizedFile() string { return filepath.Join(s.dir, "authorized_keys") }
func (s *Server) configFile() string     { return filepath.Join(s.dir, "sshd_config") }

// privsepDir is the privilege separation directory, which sshd requires when it runs as root.
const privsepDir = "/run/sshd"

// configure writes the keys, known_hosts, authorized_keys and sshd_config.
func (s *Server) configure(command string) error {
	if os.Getuid() == 0 {
		if err := os.MkdirAll(privsepDir, 0o755); err != nil {
			return err
		}
	}
	host, err := NewKey(s.hostKeyFile())
	if err != nil {
		return err
	}
	// Like a real server, offer a second type of host key that the client does not know.
	second, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	if err := writePrivateKey(s.secondKeyFile(), second); err != nil {
		return err
	}
	client, err := NewKey(s.KeyFile())
	if err != nil {
		return err
	}
	config := fmt.Sprintf(`HostKey %s
HostKey %s
AuthorizedKeysFile %s
AuthenticationMethods publickey
PermitRootLogin prohibit-password
StrictModes no
UsePAM no
PidFile none
Subsystem sftp internal-sftp
ForceCommand %s
`, s.hostKeyFile(), s.secondKeyFile(), s.authorizedFile(), command)
	for name, text := range map[string]string{
		s.KnownHostsFile(): knownhosts.Line([]string{s.Address()}, host) + "\n",
		s.authorizedFile(): string(ssh.MarshalAuthorizedKey(client)),
		s.configFile():     config,
	} {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// NewKey writes a new Ed25519 private key to file and returns the public key.
func NewKey(file string) (ssh.PublicKey, error) {
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		return nil, err
	}
	if err := writePrivateKey(file, private); err != nil {
		return nil, err
	}
	return ssh.NewPublicKey(public)
}

func writePrivateKey(file string, key crypto.PrivateKey) error {
	block, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		return err
	}
	return os.WriteFile(file, pem.EncodeToMemory(block), 0o600)
}
