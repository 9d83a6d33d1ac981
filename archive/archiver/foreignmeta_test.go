package archiver

import (
	"context"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// copiedStore describes each object with additional metadata, as after a copy by another tool.
type copiedStore struct {
	store.Store
	added store.Meta
}

func (s copiedStore) Stat(ctx context.Context, key string) (store.Object, error) {
	o, err := s.Store.Stat(ctx, key)
	meta := maps.Clone(s.added)
	maps.Copy(meta, o.Meta)
	o.Meta = meta
	return o, err
}

func TestManifestWithForeignMetadataIsRenewed(t *testing.T) {
	long := strings.Repeat("x", 1500)
	for name, added := range map[string]store.Meta{
		"an invalid key":   {"src_last_modified_millis": "1700000000000"},
		"an invalid value": {"owner": "Jörg"},
		"too large":        {"acl": long, "attributes": long},
	} {
		t.Run(name, func(t *testing.T) {
			s, own := store.NewMemory(nil), layout.ManifestMeta("n1", "app.db")
			testenv.Must(t, s.Put(t.Context(), "epoch.json", store.Bytes([]byte("{}")), own))
			before := time.Now()
			testenv.Must(t, rewrite(t.Context(), copiedStore{s, added}, "epoch.json"))
			after, err := s.Stat(t.Context(), "epoch.json")
			testenv.Must(t, err)
			if after.Modified.Before(before) || !maps.Equal(after.Meta, own) {
				t.Errorf("the manifest was written at %s with %v, want a new one with %v", after.Modified, after.Meta, own)
			}
		})
	}
}
