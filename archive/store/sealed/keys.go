package sealed

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"filippo.io/age"
	"filippo.io/age/agessh"
	"golang.org/x/crypto/ssh"

	"github.com/lsnode/lsnode/internal/sys/textfile"
)

// Errors for unusable keys.
var (
	// ErrRecipient means that a recipient is not a public key that age supports.
	ErrRecipient = errors.New("invalid recipient")
	// ErrIdentity means that a private key file has unusable content or unsafe permissions, or that a key was
	// passed in place of its file name.
	ErrIdentity = errors.New("unusable identity file")
	// ErrKeyMismatch means that none of the private keys can decrypt data encrypted for the recipients.
	ErrKeyMismatch = errors.New("none of the private keys matches a recipient")
)

// KeygenCommand is the command that generates a key, for use in messages.
const KeygenCommand = "lsnode archive keygen -o FILE"

// maxIdentityFileSize is the maximum size of a private key file.
const maxIdentityFileSize = 1 << 20

// Keys holds the public keys (recipients) that objects are encrypted for, and the private keys that decrypt
// them. It is safe for concurrent use.
type Keys struct {
	recipients []age.Recipient // Public keys to encrypt for; empty if the caller only decrypts.
	// The labels field holds the properties that the age library reports for the public keys, such as
	// "postquantum". The library requires the same labels from all recipients of a file. This package adds a
	// dummy recipient, ownRecipient, to each file, so the dummy must report these labels too.
	labels []string
	names  string   // The recipients' public keys, sorted, deduplicated and joined by newlines.
	files  []string // paths of the private key files

	mu         sync.Mutex
	identities []age.Identity // guarded by mu
}

// LoadKeys parses the recipients, each an age1… or SSH public key, and reads the private keys in files.
// Without recipients, the result can only decrypt. With recipients, one of the private keys must match one
// of them, or the error wraps [ErrKeyMismatch].
func LoadKeys(recipients, files []string) (*Keys, error) {
	k := &Keys{files: files}
	var err error
	if k.recipients, k.names, err = parseRecipients(recipients); err != nil {
		return nil, err
	}
	if k.identities, err = readIdentities(files); err != nil {
		return nil, err
	}
	if len(recipients) == 0 {
		return k, nil
	}
	if r, ok := k.recipients[0].(age.RecipientWithLabels); ok {
		if _, k.labels, err = r.WrapWithLabels(make([]byte, 16)); err != nil {
			return nil, fmt.Errorf("encrypt for recipients: %w", err)
		}
	}
	h, err := newHeader(k, "")
	if err != nil {
		return nil, err
	}
	if _, err := openHeader(h.raw, "", k.identities); err != nil {
		return nil,
			fmt.Errorf("%w: %s cannot decrypt new archive objects; "+
				"specify a file with the private key of one of the recipients; "+
				"%s generates a key and prints its recipient", ErrKeyMismatch, strings.Join(files, ", "), KeygenCommand)
	}
	return k, nil
}

// CheckRecipients returns an error that wraps [ErrRecipient] if any recipient is invalid.
func CheckRecipients(recipients []string) error {
	_, _, err := parseRecipients(recipients)
	return err
}

// parseRecipients parses public keys. It also returns them as one string that identifies the set: sorted,
// deduplicated, without SSH comments, and joined by newlines.
func parseRecipients(all []string) (recipients []age.Recipient, names string, err error) {
	var sorted []string
	for _, text := range all {
		text = strings.TrimSpace(text)
		r, err := parseRecipient(text)
		if err != nil {
			return nil, "", err
		}
		recipients = append(recipients, r)
		if fields := strings.Fields(text); len(fields) > 2 {
			text = strings.Join(fields[:2], " ") // drop the SSH key's trailing comment
		}
		sorted = append(sorted, text)
	}
	slices.Sort(sorted)
	return recipients, strings.Join(slices.Compact(sorted), "\n"), nil
}

func parseRecipient(text string) (age.Recipient, error) {
	fail := func(why string) (age.Recipient, error) {
		return nil,
			fmt.Errorf("%w: %s; expected age1… or an SSH public key (ssh-ed25519 …, ssh-rsa …); "+
				"%s generates a key and prints its recipient",
				ErrRecipient, why, KeygenCommand)
	}
	switch {
	case strings.Contains(strings.ToUpper(text), "SECRET-KEY") || strings.Contains(text, "PRIVATE KEY"):
		// The error must not quote the text, which is a secret.
		return fail("this is a private key, which belongs in the identity file")
	case strings.HasPrefix(text, "ssh-"):
		//lint:ignore SA1019 Existing archives are encrypted to SSH keys.
		r, err := agessh.ParseRecipient(text)
		if err != nil {
			return fail(err.Error())
		}
		return r, nil
	case strings.HasPrefix(text, "age1") && !strings.ContainsAny(text, "\n\r"):
		//lint:ignore SA1019 Existing archives are encrypted to X25519 keys. Post-quantum keys are accepted too.
		r, err := age.ParseRecipients(strings.NewReader(text))
		if err != nil {
			return fail(err.Error())
		}
		return r[0], nil
	}
	return fail(fmt.Sprintf("%.100q", text))
}

// readIdentities reads private key files, in age format (one key per line) or SSH format.
func readIdentities(files []string) (all []age.Identity, err error) {
	for _, path := range files {
		// The user may have passed a private key instead of its path. Reject it without quoting it, because the
		// error is logged.
		if strings.Contains(strings.ToUpper(path), "SECRET-KEY-") || strings.Contains(path, "PRIVATE KEY") {
			return nil, fmt.Errorf("%w: got a private key instead of a file name; store the key in a file with mode 0600",
				ErrIdentity)
		}
		found, err := readIdentity(path)
		if err != nil {
			return nil, fmt.Errorf("read identity %s: %w", path, err)
		}
		all = append(all, found...)
	}
	return all, nil
}

func readIdentity(path string) (_ []age.Identity, err error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if info.Mode().IsRegular() && info.Mode().Perm()&0o007 != 0 {
		return nil,
			fmt.Errorf("%w: it is accessible to all users (mode %04o); set the mode to 0600, "+
				"and replace the key if it may have been read",
				ErrIdentity, info.Mode().Perm())
	}
	in := bufio.NewReader(f)
	if head, _ := in.Peek(len(intro)); string(head) == intro { // An encrypted file is not text.
		return nil, fmt.Errorf("%w: %s (age -d)", ErrIdentity, locked)
	}
	text, err := textfile.ReadAll(in, "it", maxIdentityFileSize)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrIdentity, err)
	}
	return parseIdentities([]byte(text))
}

const locked = "it is protected by a passphrase, which lsnode cannot prompt for; provide a copy without one, with mode 0600"

func parseIdentities(text []byte) ([]age.Identity, error) {
	start := bytes.TrimSpace(text)
	switch {
	case bytes.HasPrefix(start, []byte("-----BEGIN AGE ENCRYPTED FILE-----")):
		return nil, fmt.Errorf("%w: %s (age -d)", ErrIdentity, locked)
	case bytes.HasPrefix(start, []byte("-----BEGIN ")):
		key, err := agessh.ParseIdentity(start)
		if _, ok := errors.AsType[*ssh.PassphraseMissingError](err); ok {
			return nil, fmt.Errorf("%w: %s (ssh-keygen -p)", ErrIdentity, locked)
		}
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrIdentity, err)
		}
		return []age.Identity{key}, nil
	}
	keys, err := age.ParseIdentities(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("%w: expected lines with AGE-SECRET-KEY-1…, or an SSH private key: %w", ErrIdentity, err)
	}
	return keys, nil
}

// currentIdentities returns the loaded private keys.
func (k *Keys) currentIdentities() []age.Identity {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.identities
}

// reloadIdentities rereads the private key files, in case a key was added, and returns the keys. If a file
// cannot be read, the previous keys stay in use.
func (k *Keys) reloadIdentities() []age.Identity {
	now, err := readIdentities(k.files)
	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil {
		k.identities = now
	}
	return k.identities
}

// The tag method returns a fingerprint of the configured public keys. The fingerprint is stored in an object's
// header to detect a later change of keys. It is derived with the object's secret fileKey, so only someone who
// can decrypt the object can test which public keys were used.
func (k *Keys) tag(fileKey []byte) string {
	return encode(derive(fileKey, "lsnode recipients "+k.names))
}
