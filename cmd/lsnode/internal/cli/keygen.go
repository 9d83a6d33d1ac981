package cli

import (
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
)

type archiveKeygenCmd struct {
	jsonFlag
	Output string `short:"o" help:"Write the private key to this file, readable only by its owner. An existing key is kept." placeholder:"FILE" required:""`
}

// Run implements "lsnode archive keygen".
func (c *archiveKeygenCmd) Run(a *app) error {
	recipients, made, err := sealed.EnsureKey(c.Output)
	if err != nil {
		return err
	}
	return c.show(a, map[string]any{"path": c.Output, "made": made, "recipients": recipients}, func() error {
		if !made {
			a.messagef("%s already contains a key, which was kept.\n", c.Output)
		}
		_, err := fmt.Fprintln(a.out, strings.Join(recipients, "\n"))
		return err
	})
}

// identityFlag adds --identity, the private keys of an encrypted archive, to commands that read an archive.
type identityFlag struct {
	Identity []string `help:"File of age or SSH private keys that decrypt the archive; repeatable." placeholder:"FILE" sep:"none"`
}

// warnIfUnencrypted prints a warning if a decryption key was given, but part of the data to restore was
// archived without encryption. Such data may be forged, because anyone with write access to the store can
// create it without a key.
func (a *app) warnIfUnencrypted(st store.Store, plan *restore.Plan) error {
	s, ok := store.FindCapability[store.Decryption](st)
	if !ok {
		return nil
	}
	for _, step := range plan.Steps {
		encrypted, err := s.Encrypted(a.ctx, step.Folder.Folder.Manifest())
		if err != nil {
			return err
		}
		if !encrypted {
			a.messagef("%s was read but is not encrypted. Check that it predates encryption: "+
				"anyone with write access to the archive can add such objects.\n",
				step.Key())
			return nil
		}
	}
	return nil
}

// keys loads the --identity files. It returns nil if there are none.
func (f identityFlag) keys() (*sealed.Keys, error) {
	if len(f.Identity) == 0 {
		return nil, nil
	}
	return sealed.LoadKeys(nil, f.Identity)
}
