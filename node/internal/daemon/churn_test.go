package daemon

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// keySearch finds the maps of this module that have a key with a given substring.
type keySearch struct {
	text  string
	seen  map[[2]any]bool
	found map[string]int // number of keys, by the map's field
}

func (s *keySearch) walk(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Pointer:
		if at := [2]any{v.Pointer(), v.Type()}; !v.IsNil() && !s.seen[at] {
			s.seen[at] = true
			s.walk(v.Elem(), field)
		}
	case reflect.Interface:
		s.walk(v.Elem(), field)
	case reflect.Slice:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() > reflect.Complex128; i++ {
			s.walk(v.Index(i), field)
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			if key.Kind() == reflect.String && strings.Contains(key.String(), s.text) {
				s.found[field]++
			}
			s.walk(value, field)
		}
	case reflect.Struct:
		switch t := v.Type(); {
		case t.PkgPath() == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer["):
			s.walk(reflect.NewAt(t.Field(0).Type.Elem().Elem(), v.FieldByName("v").UnsafePointer()), field)
		case t.PkgPath() == "" || strings.Contains(t.PkgPath(), "/lsnode/"):
			for i := range v.NumField() {
				owner := t.String()
				if t.Name() == "" {
					owner = field
				}
				s.walk(v.Field(i), owner+"."+t.Field(i).Name)
			}
		}
	}
}

// Deleted tenants leave only their tombstones in the memory of the primary and of a follower, and nothing in a
// directory archive once its retention has passed.
func TestDeletedTenantsLeaveOnlyTombstones(t *testing.T) {
	virtualtest.Run(t, testDeletedTenantsLeaveOnlyTombstones)
}

func testDeletedTenantsLeaveOnlyTombstones(t *testing.T) {
	// The long tier exceeds the ledger's limit. Each deletion rewrites all tombstones, so more tenants take much longer.
	tenants, batch := testenv.ByTier(4, 40, 6400), testenv.ByTier(2, 20, 200)
	dir := virtualtest.TempDir(t)
	primary, follower := newTenantHost(t, dir, "n1"), newTenantHost(t, dir, "n2")
	for _, h := range []*tenantHost{primary, follower} {
		h.cfg.ArchivePolicy = policy.Policy{Retention: time.Minute, Grace: time.Second}
		// Only a node with a proxy tracks the primary's ledger.
		h.cfg.Proxies = []proxy.Route{{Listen: "127.0.0.1:0", Target: "127.0.0.1:1"}}
	}
	primary.start().create("stays", 4096, 1)
	follower.cfg.Token, follower.cfg.Peers = primary.token(), []string{primary.peer()}
	follower.start().awaitRows("stays", "1")
	dbtest.CreateTable(t, filepath.Join(dir, "template.db"))
	template, err := os.ReadFile(filepath.Join(dir, "template.db"))
	testenv.Must(t, err)
	handles := map[string]weak.Pointer[database.Database]{}
	churn := func(names ...string) {
		for _, name := range names {
			testenv.Must(t, os.WriteFile(filepath.Join(dir, "new.db"), template, 0o644))
			testenv.Must(t, os.Rename(filepath.Join(dir, "new.db"), primary.path(name)))
		}
		for _, name := range names {
			follower.waitFor(name, func() bool {
				return !follower.node.Load().shared.TXLog.Last(name).IsZero()
			})
		}
		time.Sleep(time.Second) // Every loop sees the databases before they are deleted.
		for _, h := range []*tenantHost{primary, follower} {
			handles[names[0]+" on "+h.cfg.Name] = weak.Make(h.node.Load().databases.Known(names[0]))
		}
		// A loop can inspect a database after the node has closed it, and before the node has removed it.
		testenv.Must(t, primary.node.Load().registrar.unregister(t.Context(), names[0]))
		inFollower := follower.node.Load().databases
		follower.waitFor(names[0]+" is closed", func() bool { return inFollower.Known(names[0]) == nil })
		inFollower.Peek(names[0])
		var deletions sync.WaitGroup
		for _, name := range names {
			deletions.Go(func() {
				if _, err := primary.node.Load().registrar.Delete(t.Context(), name); err != nil {
					t.Error(err)
				}
			})
		}
		deletions.Wait()
	}
	for first := 0; first < tenants && !t.Failed(); first += batch {
		var names []string
		for i := range batch {
			names = append(names, fmt.Sprint("churn", first+i))
		}
		churn(names...)
	}
	time.Sleep(2 * time.Minute) // The retention passes, and requests for the deleted databases time out.
	runtime.GC()                // Only unused handles can be pruned.
	churn("later")              // A deletion prunes what earlier ones have left.
	time.Sleep(10 * time.Second)
	synctest.Wait() // The search takes no locks.
	// The search cannot see the local variables of goroutines, but the collector can.
	runtime.GC()
	for name, d := range handles {
		if strings.HasPrefix(name, "churn") && d.Value() != nil {
			t.Errorf("the deleted database %s is still in memory", name)
		}
	}
	allowed := map[string]int{
		// Tombstones:
		"state.State.Deleted": tenants, "catalog.Registry.purged": tenants, "catalog.Registry.detached": tenants,
		"ledger.Ledger.byName": min(tenants, 6000), // the newest, for followers that lag
		// Until the log's retention has passed:
		"txlog.segment.touched": tenants,
		// Pruned in batches:
		"fanout.Reports.slots": 2 * batch,
	}
	for _, h := range []*tenantHost{primary, follower} {
		s := keySearch{text: "churn", seen: map[[2]any]bool{}, found: map[string]int{}}
		s.walk(reflect.ValueOf(h.node.Load()), "")
		t.Logf("%s has deleted names in %v", h.cfg.Name, s.found)
		for _, field := range slices.Sorted(maps.Keys(s.found)) {
			if s.found[field] > allowed[field] {
				t.Errorf("%s: %s has %d deleted names", h.cfg.Name, field, s.found[field])
			}
		}
	}
	testenv.Must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && strings.HasPrefix(filepath.Base(path), "churn") {
			err = fmt.Errorf("%s is left", path)
		}
		return err
	}))
}
