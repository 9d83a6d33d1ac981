package testcluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The IDs of the recipe "Run as another user". They need no entry in /etc/passwd or /etc/group.
const (
	commonGroup = "52000"
	nodeUser    = "52001"
	appUser     = "52002"
)

// asMember returns a command that runs argv as a user in the common group.
func asMember(user string, argv ...string) []string {
	return append([]string{"setpriv", "--reuid", user, "--regid", user, "--groups", commonGroup, "--pdeathsig", "KILL"}, argv...)
}

// runShell runs a script that must succeed.
func (w *world) runShell(script string, args ...string) string {
	w.t.Helper()
	out, err := w.command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	if err != nil {
		w.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// separateUsers gives the databases to the application's user and the nodes to another user, and follows the recipe.
func (w *world) separateUsers() {
	public := testenv.PublicDir(w.t)
	wrapper := "#!/bin/sh\nexec " + strings.Join(asMember(nodeUser, filepath.Join(public, "lsnode"), `"$@"`), " ")
	w.runShell(`cd "$1"; cp "$2" lsnode; echo "$3" > wrapper; chmod 755 lsnode wrapper`, public, w.Binary, wrapper)
	for i, n := range w.Nodes {
		dir := filepath.Join(public, n.Name)
		w.runShell(`install -d -m 700 -o "$1" "$2"; install -d -o "$3" "$2-data"`, appUser, dir, nodeUser)
		if i == 0 {
			w.runShell(`install -m 600 -o "$1" "$2" "$3"`, appUser, n.DB(testcluster.DatabaseName), dir)
		} else {
			n.TokenFile = filepath.Join(w.Nodes[0].DataDir, "cluster.token")
		}
		n.Binary = filepath.Join(public, "wrapper")
		n.DataDir = dir + "-data"
		n.Databases = []string{"app=" + filepath.Join(dir, "app.db")}
		recipe := w.snippet("recipes.md", "shell", 0)
		recipe.replace("GROUP", commonGroup, 3)
		recipe.replace("/srv/app", dir, 3)
		recipe.replace(" --await", "", 1) // the other flags of setup go to the node itself
		commands, flags, _ := strings.Cut(recipe.text, "lsnode setup")
		w.runShell(commands)
		n.Args = append(n.Args, strings.Fields(flags)...)
	}
}

// An application that starts before lsnode owns the -wal and -shm, whose mode and group lsnode then cannot set.
func TestApplicationOfAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "changing the user needs root")
	}
	testenv.Tool(t, "setpriv", "sqlite3")
	t.Parallel()
	w := newWorld(t, 30*time.Second, testcluster.Options{Size: 2, Nonvoters: true, Args: calm})
	w.separateUsers()
	testenv.Must(t, w.Start(w.ctx))
	shell := func(n *testcluster.Node) []string {
		return asMember(appUser, "sqlite3", "-bail", "-cmd", ".timeout 30000", n.DB(testcluster.DatabaseName))
	}
	query := func(n *testcluster.Node, sql string) string { return w.runShell(`"$@"`, append(shell(n), sql)...) }
	primary, replica := w.Nodes[0], w.Nodes[1]
	for i, n := range []*testcluster.Node{replica, primary} {
		testenv.Must(t, n.Terminate(time.Minute))
		query(n, "PRAGMA user_version") // The last connection deletes lsnode's -wal and -shm.
		_, in, out := w.startPiped(shell(n)...)
		fmt.Fprintln(in, "PRAGMA user_version;")
		_, err := out.ReadString('\n')
		testenv.Must(t, err)

		testenv.Must(t, w.StartNode(n))
		testenv.Must(t, w.WaitSettled(w.ctx))
		version := fmt.Sprintln(100 + i)
		query(primary, "PRAGMA user_version = "+version)
		w.waitUntil("a commit after the restart of "+n.Name, func() bool { return query(replica, "PRAGMA user_version") == version })
	}
}
