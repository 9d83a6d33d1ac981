package archiving

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/archive/archiver"
	"github.com/lsnode/lsnode/archive/store/sealed"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestMissingIdentityNamesEveryRequiredFlag(t *testing.T) {
	for from, want := range map[string]string{
		"n1": "--archive-identity FILE",
		"":   "--archive-identity FILE and --archive-recipient age1a --archive-recipient age1b",
	} {
		wanted := settings.Archive{From: from, Declaration: settings.Declaration{Recipients: []string{"age1a", "age1b"}}}
		if _, err := InheritedKeys(wanted, nil); !errors.Is(err, errNoIdentity) || !strings.HasSuffix(err.Error(), want) {
			t.Errorf("destinations inherited from %q: got %v, want an error that ends with %q", from, err, want)
		}
	}
}

// newCurrent returns the Current of a node without archive flags, which has stored another node's declaration.
func (n *testNode) newCurrent(d settings.Declaration) *Current {
	node := n.a.Node
	node.Config.Archive, d.Version = "", 1
	testenv.Must(n.t, durable.WriteJSON(filepath.Join(node.Config.DataDir, "archive-settings.json"),
		map[string]any{"version": 1, "nodes": settings.Declarations{"m": d}}, 0o600))
	exchange := settings.New(&role.Roles{Config: node.Config, Shared: n.catalog.Shared,
		Cluster: &cluster.Cluster{Member: member.New(member.Config{Logger: node.Logger}, "n", "c")}})
	node.Settings = exchange
	return NewCurrent(node, nil, exchange)
}

// declareArchive changes the destination that the settings prescribe.
func declareArchive(c *Current, url string) {
	cfg := *c.node.Config
	cfg.Archive = url
	c.settings.Publish(cfg, "", "")
}

func TestInheritedEncryptionNeverFallsBackToPlainText(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n, identity := newTestNode(t, testURL), filepath.Join(t.TempDir(), "key")
		recipients, _, err := sealed.EnsureKey(identity)
		testenv.Must(t, err)
		declared := settings.Declaration{URLs: []string{testURL}, Recipients: recipients}
		if _, err := n.newCurrent(declared).Load().destinations[0].writableStore(n.ctx); !errors.Is(err, errNoIdentity) {
			t.Errorf("without an identity: got %v", err)
		}
		n.a.Config.ArchiveIdentities = []string{identity}
		if a := n.newCurrent(declared).Load(); a.encryptionKeys == nil || !a.inherited || a.checkEncrypts() != nil {
			t.Errorf("encrypted: %t, inherited: %t, error: %v", a.encryptionKeys != nil, a.inherited, a.checkEncrypts())
		}
	})
}

func TestDestinationsChangeOnlyBetweenTerms(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := newTestNode(t, testURL).newCurrent(settings.Declaration{})
		want := func(when, url string, outdated bool) {
			a := c.Load()
			if a.Config.Archive != url || c.Outdated() != outdated || a.Policy().Retention != 365*day || a.keyErr != nil {
				t.Errorf("%s: archive %q, outdated: %t, retention %s, error: %v",
					when, a.Config.Archive, c.Outdated(), a.Policy().Retention, a.keyErr)
			}
		}
		c.SetPolicy(archiver.Policy{Retention: 365 * day})
		declareArchive(c, testURL)
		unpin := c.Pin()
		want("at the start", testURL, false)
		declareArchive(c, secondURL)
		c.update()
		want("during the term", testURL, true)
		unpin()
		want("after the term", secondURL, false)
	})
}

func TestTasksMoveToTheNewDestination(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		n := newTestNode(t, testURL)
		c := n.newCurrent(settings.Declaration{URLs: []string{testURL}})
		started, result := make(chan string, 1), make(chan error, 1)
		go func() {
			result <- c.Run(n.ctx, func(a *Archives, ctx context.Context) error {
				started <- a.Config.Archive
				if <-ctx.Done(); a.Config.Archive == secondURL {
					return errOutage
				}
				return nil
			})
		}()
		dbtest.WantOutput(t, <-started, testURL)
		unpin := c.Pin()
		declareArchive(c, secondURL)
		synctest.Wait()
		unpin()
		dbtest.WantOutput(t, <-started, secondURL)
		synctest.Wait()
		declareArchive(c, testURL)
		wantError(t, <-result, errOutage.Error())
	})
}
