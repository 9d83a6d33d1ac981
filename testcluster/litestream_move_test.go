package testcluster_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// scriptSite runs the start scripts of docs/from-litestream.md. Its application adds a row at each start.
type scriptSite struct {
	*onS3
	home, volume string
	env          []string
	// The page's scripts: with Litestream, with both tools, and with lsnode.
	before, during, after string
}

func newScriptSite(t *testing.T, litestream string) *scriptSite {
	s := &scriptSite{onS3: newOnS3(t, 5*time.Minute, testcluster.Options{Size: 1}), home: t.TempDir()}
	s.volume = filepath.Join(s.Dir, "volume")
	s.loseVolume()
	page, err := os.ReadFile("../docs/from-litestream.md")
	testenv.Must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## A start script\n")
	section, _, _ = strings.Cut(section, "\n## ")
	scripts := regexp.MustCompile("(?s)```shell\n(.*?)```").FindAllStringSubmatch(section, -1)
	if len(scripts) != 3 {
		t.Fatalf("the page has %d start scripts, want 3", len(scripts))
	}
	s.before, s.during, s.after = scripts[0][1], scripts[1][1], scripts[2][1]

	const sqlite = "#!/bin/sh -e\nsqlite3 -cmd '.timeout 10000' /data/app.db "
	for name, text := range map[string]string{
		"migrate": sqlite + "'PRAGMA journal_mode=wal; CREATE TABLE IF NOT EXISTS starts(name)'",
		"serve":   sqlite + `"INSERT INTO starts VALUES('$ROW')"` + "\ntouch $ROW.serving\nexec sleep 300",
		"litestream.yml": fmt.Sprintf("dbs: [{path: /data/app.db, replicas: [{type: s3, bucket: %s, path: $REPLICA, endpoint: %q, region: %s}]}]",
			s3server.Bucket, s.server.Endpoint(), s3server.Region),
	} {
		testenv.Must(t, os.WriteFile(filepath.Join(s.home, name), []byte(s.onVolume(text)), 0o755))
	}
	n := s.Nodes[0]
	testenv.Must(t, os.Symlink(litestream, filepath.Join(s.home, "litestream")))
	testenv.Must(t, os.Symlink(n.Binary, filepath.Join(s.home, "lsnode")))
	s.env = append(os.Environ(), "PATH="+s.home+":"+os.Getenv("PATH"), "LITESTREAM_CONFIG=litestream.yml", "REPLICA=app.db",
		"LSNODE_ARCHIVE="+s.url, "LSNODE_TOKEN="+secure.NewToken().Reveal(), "LSNODE_LISTEN="+n.Listen, "LSNODE_HTTP="+n.HTTP)
	s.env = append(s.env, "AWS_CA_BUNDLE=") // Litestream 0.5 fails if it is set, and this server uses plain HTTP
	return s
}

func (s *scriptSite) onVolume(text string) string {
	return strings.ReplaceAll(text, "/data/", s.volume+"/")
}

func (s *scriptSite) loseVolume() {
	testenv.Must(s.t, os.RemoveAll(s.volume))
	testenv.Must(s.t, os.Mkdir(s.volume, 0o755))
}

func (s *scriptSite) shell(script string) *exec.Cmd {
	cmd := exec.CommandContext(s.ctx, "sh", "-ec", s.onVolume(script))
	cmd.Dir = s.home
	cmd.Env = s.env
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 30 * time.Second
	return cmd
}

// Commands that restore the newest backup to restored.db.
const (
	restoreWithLitestream = "litestream restore -o restored.db /data/app.db"
	restoreWithLsnode     = "lsnode sync app --archived --data-dir /data/lsnode; lsnode restore app -o restored.db"
)

// deploy runs a start script whose application adds the last of the rows, until the backup has exactly those rows.
func (s *scriptSite) deploy(script, restore string, rows ...string) {
	s.t.Helper()
	row := rows[len(rows)-1]
	container := s.shell("export ROW=" + row + "\n" + script)
	container.Stdout = s.t.Output()
	container.Stderr = container.Stdout
	testenv.Must(s.t, container.Start())
	defer func() {
		_ = container.Cancel() // fails if the script has already exited
		s.t.Logf("deploy %s exited: %v", row, container.Wait())
	}()
	check := fmt.Sprintf("ls %s.serving; rm -f restored.db*; %s; sqlite3 restored.db 'SELECT group_concat(name) FROM starts'", row, restore)
	want := strings.Join(rows, ",")
	var out []byte
	testenv.Eventually(s.t, "a backup with the rows "+want, func() bool {
		out, _ = s.shell(check).CombinedOutput() // a failure shows in the output
		return strings.HasSuffix(string(out), "\n"+want+"\n")
	}, func() any { return string(out) })
}

// wantRefusal checks that a start script fails with a message.
func (s *scriptSite) wantRefusal(script, message string) {
	s.t.Helper()
	if out, err := s.shell(script).CombinedOutput(); err == nil || !strings.Contains(string(out), message) {
		s.t.Fatalf("%s\nexited with %v, want a failure with %q:\n%s", script, err, message, out)
	}
}

// A start script moves from the real Litestream as the manual says, survives the loss of its volume, and moves back.
func TestStartScriptMovesFromLitestream(t *testing.T) {
	t.Parallel()
	litestream := litestreamBinary(t)
	testenv.Tool(t, "sqlite3")
	for _, hasVolume := range []bool{true, false} {
		t.Run(fmt.Sprintf("volume=%t", hasVolume), func(t *testing.T) {
			s := newScriptSite(t, litestream)
			s.deploy(s.before, restoreWithLitestream, "old")
			if !hasVolume {
				s.loseVolume()
				s.wantRefusal("export REPLICA=mistyped\n"+s.during, "no matching backup")
				s.loseVolume()
			}
			s.deploy(s.during, restoreWithLsnode, "old", "moved")
			s.loseVolume()
			s.deploy(s.during, restoreWithLsnode, "old", "moved", "lost")
			s.loseVolume()
			s.wantRefusal("./migrate\n"+s.after, "differs from the archive")
			s.loseVolume()
			s.deploy(s.after, restoreWithLsnode, "old", "moved", "lost", "final")

			s.loseVolume()
			s.env = append(s.env, "REPLICA=back")
			s.deploy("lsnode restore app -o /data/app.db\n"+s.before, restoreWithLitestream, "old", "moved", "lost", "final", "back")
		})
	}
}
