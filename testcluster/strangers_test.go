package testcluster_test

import (
	"crypto/tls"
	"encoding/base32"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// stranger returns a new node, not yet started, that will try to join the cluster with the token in tokenFile.
func (w *world) stranger(name, tokenFile string) *testcluster.Node {
	n := testcluster.NewNode(w.Nodes[1].NodeConfig)
	n.Name, n.TokenFile = name, tokenFile
	n.Listen, n.HTTP = w.address(), w.address()
	dir := filepath.Join(w.Dir, name)
	n.DataDir, n.LogFile = filepath.Join(dir, "data"), filepath.Join(dir, "lsnode.log")
	n.Databases = []string{testcluster.DatabaseName + "=" + filepath.Join(dir, "app", "app.db")}
	testenv.Must(w.t, os.MkdirAll(filepath.Dir(n.DB(testcluster.DatabaseName)), 0o755))
	w.t.Cleanup(n.Kill)
	return n
}

// TestStrangersGetNothing checks that a client without the cluster's secret token gets no data from the
// node-to-node port and does not disturb the cluster.
func TestStrangersGetNothing(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	t.Parallel()
	w := started(t, 3*time.Minute, testcluster.Options{Args: calm})
	first := w.Nodes[0]
	bank := w.writer(first, "bank", "--rate", "200")
	reader := w.app(w.Nodes[1], "reader")
	before := w.status(first)

	t.Run("no token", func(t *testing.T) { w.checkJoinRefused(t, w.stranger("none", "")) })
	t.Run("wrong token", func(t *testing.T) {
		file := filepath.Join(w.Dir, "other.token")
		secret := base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(noise(w, 32))
		if err := os.WriteFile(file, []byte("lsn1-"+strings.ToLower(secret)+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		w.checkJoinRefused(t, w.stranger("wrong", file))
	})
	t.Run("plain TCP", func(t *testing.T) {
		for _, text := range []string{"", "GET / HTTP/1.0\r\n\r\n", "CONNECT {}\r\nPING\r\n", string(make([]byte, 64<<10)), "\x16\x03\x01\xff\xff"} {
			conn, err := net.Dial("tcp", first.Listen)
			if err != nil {
				t.Fatal(err)
			}
			if got := converse(t, conn, text); len(got) > 0 && got[0] != 21 { // 21 is the record type of a TLS alert
				t.Errorf("%.20q was answered with %.60q", text, got)
			}
		}
	})
	t.Run("TLS without certificate", func(t *testing.T) {
		for _, alpn := range [][]string{nil, {"h2", "http/1.1"}, nodeProtocols} {
			for _, one := range append([][]string{alpn}, each(alpn)...) {
				conn, err := net.Dial("tcp", first.Listen)
				if err != nil {
					t.Fatal(err)
				}
				c := tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: one})
				if got := converse(t, c, "PING\r\n"); len(got) > 0 {
					t.Errorf("ALPN %q: was answered with %.60q", one, got)
				}
			}
		}
	})
	t.Run("UDP", func(t *testing.T) {
		conn, err := net.Dial("udp", first.Listen)
		if err != nil {
			t.Fatal(err)
		}
		for _, text := range []string{"x", "\x00\x01\x02", string(make([]byte, 1200))} {
			if got := converse(t, conn, text); len(got) > 0 {
				t.Errorf("%.20q was answered with %.60q", text, got)
			}
			if conn, err = net.Dial("udp", first.Listen); err != nil {
				t.Fatal(err)
			}
		}
		conn.Close()
	})

	// As a control, check that a node configured like the rejected ones can join if it has the correct token.
	guest := w.stranger("guest", w.Nodes[1].TokenFile)
	testenv.Must(w.t, guest.Start())
	if _, err := guest.WaitFor(w.ctx, "following", testcluster.IsFollowing); err != nil {
		t.Error(err)
	}
	if _, err := guest.Run(w.ctx, "leave"); err != nil {
		t.Error(err)
	}
	guest.Kill()

	after := w.status(first)
	if after.Epoch != before.Epoch || len(after.Nodes) != len(before.Nodes) || !testcluster.IsPrimary(after) {
		t.Errorf("the cluster was disturbed: before %+v, after %+v", before, after)
	}
	w.waitMore(bank, 50)
	w.waitReport(reader, "the bank's commits", func(r app.Report) bool { return r.Seq >= bank.Last().Seq-100 })
	w.finish(bank, reader)
	t.Logf("%+v", w.verify())
}

// nodeProtocols lists the ALPN protocol names that nodes use with each other. The test requests these protocols
// without presenting a client certificate.
var nodeProtocols = []string{
	"lsnode-raft/1", "lsnode-rpc/1", "lsnode-gossip/1", "lsnode-nats/1", "lsnode-pull/1",
	"lsnode-sql/1", "lsnode-forward/1", "lsnode-http/1",
}

func each(all []string) (one [][]string) {
	for _, s := range all {
		one = append(one, []string{s})
	}
	return one
}

func (w *world) status(n *testcluster.Node) testcluster.Status {
	w.t.Helper()
	s, err := n.Status(w.ctx)
	testenv.Must(w.t, err)
	return s
}

// checkJoinRefused starts n and checks that it exits with an error about the cluster's token. The node must not
// become a member or receive the database.
func (w *world) checkJoinRefused(t *testing.T, n *testcluster.Node) {
	t.Helper()
	if err := n.Start(); err != nil {
		t.Fatal(err)
	}
	err := n.WaitExit(w.ctx)
	output := n.LogTail(600)
	if err == nil || w.ctx.Err() != nil || !strings.Contains(output, "join cluster") || !strings.Contains(output, "token") {
		t.Errorf("it ended: %v; it said: %s", err, output)
	}
	if s := w.status(w.Nodes[0]); s.Peer(n.Name).Name != "" {
		t.Errorf("it is a member: %+v", s.Nodes)
	}
	if _, err := os.Stat(n.DB(testcluster.DatabaseName)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("it has a copy: %v", err)
	}
}

// converse sends text on conn and returns up to 4 KiB of the response. It reads until the peer closes the
// connection or 300 ms have passed, and then closes conn.
func converse(t *testing.T, conn net.Conn, text string) []byte {
	t.Helper()
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(300 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(conn, text); err != nil {
		return nil
	}
	got, _ := io.ReadAll(io.LimitReader(conn, 4<<10)) // ignore the error: a connection reset or a timeout is expected
	return got
}
