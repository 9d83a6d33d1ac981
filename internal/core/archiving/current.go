package archiving

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/sys/notify"
	"github.com/lsnode/lsnode/internal/sys/shellword"
)

// Current holds the [Archives] that a node uses, and replaces it when the settings that the node inherits from the
// cluster change (package settings). An epoch is archived with one set of destinations and keys, so a primary keeps
// its Archives until its term ends. Current is safe for concurrent use.
type Current struct {
	node     Node
	settings *settings.Exchange
	ownKeys  *sealed.Keys // from this node's flags; may be nil

	archives atomic.Pointer[Archives]
	replaced notify.Notifier

	mu     sync.Mutex
	pinned bool // guarded by mu
}

// NewCurrent returns the Current of a node. The keys may be nil.
func NewCurrent(n Node, keys *sealed.Keys, s *settings.Exchange) *Current {
	c := &Current{node: n, settings: s, ownKeys: keys}
	c.update()
	return c
}

// Load returns the Archives in use.
func (c *Current) Load() *Archives { return c.archives.Load() }

// Outdated reports whether the settings have changed since the Archives in use was created.
func (c *Current) Outdated() bool { return !c.settings.Archive().Configures(c.Load().Config) }

// Pin applies the latest settings, and keeps them for a term as primary, until the returned function is called.
func (c *Current) Pin() (unpin func()) {
	set := func(pinned bool) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.pinned = false
		c.updateLocked()
		c.pinned = pinned
	}
	set(true)
	return func() { set(false) }
}

// SetPolicy calls [Archives.SetPolicy], for the present Archives and its successors.
func (c *Current) SetPolicy(p archiver.Policy) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Load().SetPolicy(p)
}

func (c *Current) update() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.updateLocked()
}

func (c *Current) updateLocked() {
	old, wanted := c.Load(), c.settings.Archive()
	if c.pinned || old != nil && wanted.Configures(old.Config) {
		return
	}
	cfg, keys, log := wanted.Apply(*c.node.Config), c.ownKeys, c.node.Logger
	var keyErr error
	if keys == nil && len(wanted.Recipients) > 0 {
		keys, keyErr = InheritedKeys(wanted, cfg.ArchiveIdentities)
	}
	a := NewArchives(c.node, &cfg, keys)
	a.inherited, a.keyErr = wanted.From != "", keyErr
	if old != nil {
		a.policy.Store(old.policy.Load())
	}
	c.archives.Store(a)
	c.settings.UseArchive(wanted, a.access)
	c.replaced.Notify()
	switch {
	case !wanted.Configures(c.node.Config):
		log.Info("using the cluster's archive settings", "archive", wanted.URLs, "encrypted", len(wanted.Recipients) > 0)
	case old != nil && cfg.Archive == "":
		log.Warn("backups are off, because no node has --archive any more")
	}
	if keyErr != nil {
		log.Error("this node cannot use the cluster's archive", "error", keyErr)
	}
}

// errNoIdentity keeps a node without the private key from using an encrypted archive.
var errNoIdentity = errors.New("the cluster encrypts its archive; start this node with --archive-identity FILE")

// InheritedKeys loads the keys of a node that inherits its recipients.
func InheritedKeys(wanted settings.Archive, identities []string) (*sealed.Keys, error) {
	switch {
	case len(identities) > 0:
		return sealed.LoadKeys(wanted.Recipients, identities)
	case wanted.From == "": // a node with its own --archive rejects an identity without recipients
		flags := ""
		for _, recipient := range wanted.Recipients {
			flags += " --archive-recipient " + shellword.Quote(recipient)
		}
		return nil, fmt.Errorf("%w and%s", errNoIdentity, flags)
	}
	return nil, errNoIdentity
}

// checkEncrypts returns an error if this node would write in plain text although the cluster encrypts. That is the
// case for a primary that was down when encryption was enabled.
func (a *Archives) checkEncrypts() error {
	if a.encryptionKeys == nil && a.keyErr == nil && len(a.Settings.Archive().Recipients) > 0 {
		return errors.New("the cluster has started to encrypt its archive; archiving continues with the next primary")
	}
	return nil
}

// Run follows the cluster's settings until ctx is done. It runs the tasks concurrently with each Archives in turn,
// and cancels them when that Archives is replaced.
func (c *Current) Run(ctx context.Context, tasks ...func(*Archives, context.Context) error) error {
	for ctx.Err() == nil {
		replaced := c.replaced.Next()
		a := c.Load()
		using, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		errs := make([]error, len(tasks))
		for i, task := range tasks {
			running.Go(func() { errs[i] = task(a, using) })
		}
		for c.Load() == a && ctx.Err() == nil {
			changed := c.settings.ArchiveChanged.Next()
			c.update()
			select {
			case <-changed:
			case <-replaced:
			case <-ctx.Done():
			}
		}
		cancel()
		running.Wait()
		if c.Load() != a {
			a.Close()
		}
		if err := errors.Join(errs...); err != nil {
			return err
		}
	}
	return nil
}
