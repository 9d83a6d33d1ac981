//go:build linux && cgo

package setup

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Setup adds new databases to the existing ones, and refuses to change the path of an existing one. It replaces
// only a name that is unused.
func TestSetupDatabases(t *testing.T) {
	t.Parallel()
	have := []string{"app=/srv/app/app.db", "/srv/log.db"}
	for _, tt := range []struct {
		want, all []string
		err       string
	}{
		{nil, have, ""},
		{[]string{"/srv/app/./app.db", "log=/srv/log.db"}, have, ""},
		{[]string{"more=/srv/more.db", "more=/srv/more.db"}, append(slices.Clone(have), "more=/srv/more.db"), ""},
		{[]string{"log=/data/log.db"}, nil, "database log is at /srv/log.db, not /data/log.db"},
		{[]string{"audit=/srv/log.db"}, []string{have[0], "audit=/srv/log.db"}, ""},
		{[]string{"audit=/srv/log.db", "log=/data/log.db"}, []string{have[0], "audit=/srv/log.db", "log=/data/log.db"}, ""},
		{[]string{"log=/srv/log.db", "audit=/srv/log.db"}, append(slices.Clone(have), "audit=/srv/log.db"), ""},
		{[]string{"site=/srv/app/app.db"}, nil, "cannot rename database app to site: the cluster has registered"},
		{[]string{""}, nil, "path is missing"},
	} {
		all, err := mergeDatabases(have, tt.want, func(name string) error { return map[string]error{"app": errNameRegistered}[name] })
		if !slices.Equal(all, tt.all) || (err == nil) != (tt.err == "") || err != nil && !strings.Contains(err.Error(), tt.err) {
			t.Errorf("%q: %q, %v; want %q, %q", tt.want, all, err, tt.all, tt.err)
		}
	}
}

func TestOnlyANameThatWasNeverRegisteredIsUnused(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	first := node.Config{Name: "n1", DataDir: filepath.Join(dir, "n1"), Token: node.NewToken()}
	for _, name := range []string{"db", "former"} {
		path := filepath.Join(dir, name+".sqlite3")
		dbtest.SQLite(t, path, "CREATE TABLE t(x)")
		first.Databases = append(first.Databases, node.Database{Path: path})
	}
	primary := startNode(t, first)
	for _, name := range []string{"db", "former"} {
		testenv.Succeeds(t, "the registration of "+name, func() error {
			_, err := primary.Sync(t.Context(), name)
			return err
		})
	}
	admin, err := api.LocalClient(first.DataDir)
	testenv.Must(t, err)
	admin.Token = first.Token
	testenv.Succeeds(t, "unregistering", func() error { return admin.Unregister(t.Context(), "former", time.Minute) })

	second := node.Config{Name: "n2", DataDir: filepath.Join(dir, "n2"), Token: first.Token,
		Peers: []string{primary.Status(t.Context()).Nodes[0].Address},
		Databases: []node.Database{
			{Name: "app", Path: filepath.Join(t.TempDir(), "db.sqlite3")},
			{Path: filepath.Join(t.TempDir(), "former.sqlite3")},
		}}
	s := resolved(t, "data-dir: "+second.DataDir, "", Request{})
	expect := func(situation, name string, want error) {
		t.Helper()
		var got error
		testenv.Eventually(t, "the verdict on "+situation, func() bool {
			got = s.checkNeverRegistered(t.Context(), name)
			return errors.Is(got, want)
		}, func() any { return got })
	}
	expect("a node that is not running", "app", errNameUnchecked)
	startNode(t, second)
	expect("a mistaken name", "app", nil)
	expect("a registered name", "db", errNameRegistered)
	expect("a name after lsnode unregister", "former", errNameUnchecked)
	_ = primary.Stop() // the follower may still lack commits
	expect("a node without a primary", "app", errNameUnchecked)
}
