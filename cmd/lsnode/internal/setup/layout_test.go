//go:build linux && cgo

package setup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/sys/pathowner"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestJoinTakesMissingPathsFromThePrimary(t *testing.T) {
	dir := testenv.PublicDir(t)
	source, h := newMember(t, "db: [app="+dir+"/app.db]\n"), newTestHost(t)
	testenv.Must(t, os.WriteFile(dir+"/file", nil, 0o644))
	source.export()
	s := h.open()
	in, err := s.gather(Request{Inherit: source.sitePath(), Settings: set("peers", "n2:7400", "db", "queue="+dir+"/own.db")})
	testenv.Must(t, err)
	v, err := s.resolve(in)
	testenv.Must(t, err)

	in.live.databases = v.followPrimary(t.Context(), []replication.Introduction{{}, {Layout: &replication.Layout{Paths: map[string]string{
		"app": "/elsewhere/app.db", "queue": "/elsewhere/queue.db", "orders": dir + "/new/orders.db",
		"blocked": dir + "/file/blocked.db", "twin": dir + "/app.db", "relative": "relative.db",
	}}}})
	expectText(t, &h.output, "database orders; using the primary's path, "+dir+"/new/orders.db", "!elsewhere",
		"warning: the file lacks database blocked", "warning: the file lacks database twin", "warning: the file lacks database relative")

	v, err = s.resolve(in)
	testenv.Must(t, err)
	changes, err := v.changedSettings(t.Context())
	testenv.Must(t, err)
	expectText(t, flags(changes).values("db"), "[app="+dir+"/app.db queue="+dir+"/own.db orders="+dir+"/new/orders.db]")
}

func TestJoinLeavesAnotherNodesPathAlone(t *testing.T) {
	db, other := node.Database{Name: "orders", Path: filepath.Join(t.TempDir(), "orders.db")}, t.TempDir()
	if pathowner.Set(db.Path, other); pathowner.Get(db.Path) != other {
		t.Skip("the file system has no extended attributes")
	}
	v := resolved(t, "", "", Request{})
	expectText(t, v.checkUsable(t.Context(), systemd.User{}, db), "the node in "+other)
}

func TestJoinWarnsOfAnotherRelease(t *testing.T) {
	const config = "exec: ./server\nexec-dir: /opt/v1\n"
	primary := replication.Layout{Node: "n1", Exec: "./server", ExecDir: "/opt/v1/"}
	expectText(t, resolved(t, config, "", Request{}).releaseWarnings(primary), "[]")

	primary.Exec, primary.ExecDir = "./server --key secret", "/opt/v2"
	expectText(t, resolved(t, config, "", Request{}).releaseWarnings(primary), "another command", "--exec-dir /opt/v2", "!secret", "!job worker")
	corrected := Request{Settings: set("exec", primary.Exec, "exec-dir", "/opt/v2")}
	expectText(t, resolved(t, config, "", corrected).releaseWarnings(primary), "[]")
}

func TestJoinWarnsOfDatabasesWhosePathsAreUnknown(t *testing.T) {
	dir, token, h := t.TempDir(), node.NewToken(), newTestHost(t)
	running := startNode(t, node.Config{Name: "n1", DataDir: dir + "/data", Token: token,
		Databases: []node.Database{{Name: "app", Path: dir + "/app.db"}, {Name: "orders", Path: dir + "/orders.db"}}})
	v := resolved(t, "db: [app=/srv/app.db]\n", "", Request{Token: token})
	v.cli = h.cli
	testenv.Eventually(t, "the warning", func() bool {
		// An older version's introduction has only an address.
		v.followPrimary(t.Context(), []replication.Introduction{{Address: running.Status(t.Context()).Nodes[0].Address}})
		return h.output.Len() > 0
	})
	expectText(t, &h.output, "lacks the databases orders, and the primary does not report their paths")
}
