package sftp

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/agent"
)

// keys are what this side shows who it is by. They are read for each connection, so
// that a key can be changed while the program runs.
type keys struct {
	signers []ssh.Signer
	from    []string // where each comes from, for people
	unread  []string // what is there and of no use, and why
	agent   net.Conn // nil if there is none
}

func (k *keys) close() {
	if k.agent != nil {
		_ = k.agent.Close() // nothing is written to it
	}
}

// defaultKeys are the files in ~/.ssh, in the order in which ssh takes them.
var defaultKeys = []string{"id_ed25519", "id_ecdsa", "id_rsa"}

func (o Options) keys() (*keys, error) {
	k := &keys{}
	if o.Key != "" {
		file, err := expand(o.Key)
		if err == nil {
			err = k.read(file)
		}
		if err != nil {
			return nil, refuse("read the key that the URL names: %w", err)
		}
		return k, nil
	}
	if socket := os.Getenv("SSH_AUTH_SOCK"); socket != "" {
		if err := k.ask(socket); err != nil {
			k.unread = append(k.unread, fmt.Sprintf("the agent at %s (%v)", socket, err))
		}
	}
	home, err := os.UserHomeDir()
	if err != nil {
		k.unread = append(k.unread, fmt.Sprintf("~/.ssh (%v)", err))
		return k, nil
	}
	for _, name := range defaultKeys {
		file := filepath.Join(home, ".ssh", name)
		if err := k.read(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			k.unread = append(k.unread, err.Error())
		}
	}
	return k, nil
}

// ask takes the keys of an agent.
func (k *keys) ask(socket string) (err error) {
	if k.agent, err = net.Dial("unix", socket); err != nil {
		k.agent = nil
		return err
	}
	signers, err := agent.NewClient(k.agent).Signers()
	if err != nil {
		return err
	}
	for _, s := range signers {
		k.add(s, "the agent")
	}
	return nil
}

func (k *keys) read(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	signer, err := ssh.ParsePrivateKey(text)
	if _, locked := errors.AsType[*ssh.PassphraseMissingError](err); locked {
		return fmt.Errorf("%s has a passphrase: give it to an agent by ssh-add, and leave it out of the URL", file)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	k.add(signer, file)
	return nil
}

func (k *keys) add(s ssh.Signer, from string) {
	k.signers = append(k.signers, s)
	k.from = append(k.from, fmt.Sprintf("%s of %s", ssh.FingerprintSHA256(s.PublicKey()), from))
}

// String says what was tried.
func (k *keys) String() string {
	text := "no key was found: make one by ssh-keygen"
	if len(k.from) > 0 {
		text = "tried " + strings.Join(k.from, ", ")
	}
	if len(k.unread) > 0 {
		text += "; not usable: " + strings.Join(k.unread, ", ")
	}
	return text
}

// expand puts the home directory in the place of a "~".
func expand(file string) (string, error) {
	rest, ok := strings.CutPrefix(file, "~/")
	if !ok {
		return file, nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, rest), err
}
