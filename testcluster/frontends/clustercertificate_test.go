//go:build linux

package frontends

import (
	"bytes"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/alerttest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const stopTimeout = time.Minute

// TestClusterCertificate runs clusters with --https against Pebble. They mostly wait, so all run at the same time.
func TestClusterCertificate(t *testing.T) {
	network := enterCertifiedNetwork(t)
	if network == nil {
		return
	}
	var clusters sync.WaitGroup
	for name, test := range map[string]func(*testing.T, *certifiedNetwork){
		"every member gets one certificate": testMembersShareOneCertificate,
		"a crash keeps the backoff":         testCrashInMidOrder,
		"a dead name blocks no renewal":     testRenewalWithADeadName,
		"advice and a rate limit":           testAdviceAndRateLimit,
		"retries and a rotation":            testRetriesAndRotation,
	} {
		clusters.Go(func() { t.Run(name, func(t *testing.T) { test(t, network) }) })
	}
	clusters.Wait()
}

func testMembersShareOneCertificate(t *testing.T, network *certifiedNetwork) {
	s := newCertifiedSite(t, 1, 24*time.Hour, authorityBehavior{})
	archive := "file://" + s.dir + "/archive"
	first := s.add(nil, append(s.https(s.name), "--archive", archive, "--log-level", "debug")...)
	second, witness := s.add(first), s.add(first, "--witness")
	s.awaitProblem(first, s.name+" has no certificate: the name does not lead to this cluster")
	if out, err := second.Run(t.Context(), "health", "--cluster"); err == nil || !strings.Contains(out, "/etc/hosts") {
		t.Errorf("without a DNS record, health reports %v:\n%s", err, out)
	}
	// Without a certificate, each host can still become primary.
	s.await(first, "three voters", func(st api.Status) bool { return st.Voters.MayFail == 1 })
	testenv.Succeeds(t, "a drill", func() error { _, err := second.Run(t.Context(), "drill", "--kill", "--yes"); return err })
	_ = first.WaitExit(t.Context()) // the drill has killed it
	s.start(first)
	testenv.Succeeds(t, "a switchover", func() error { _, err := second.Run(t.Context(), "switchover", "--to", first.Name); return err })
	s.with(func() {
		if s.requests > 0 {
			t.Errorf("the authority got %d requests before the name led to the cluster", s.requests)
		}
	})

	network.resolve(t, s.name, addressOf(second))
	cert := s.awaitServed(s.name, nil, first, second)
	// A late join, of a read replica with outdated flags.
	replica := s.add(first, append(s.https("outdated.example.test"), "--nonvoter")...)
	s.awaitServed(s.name, nil, first, replica)
	s.await(witness, "the expiry", func(st api.Status) bool { return st.HTTPS != nil && st.HTTPS.Names[0].NotAfter.Equal(cert.NotAfter) })
	s.await(first, "three voters", func(st api.Status) bool { return st.Voters.MayFail == 1 && findHTTPS(st.Problems, "") == nil })
	_, err := first.Run(t.Context(), "sync", "app", "--archived")
	testenv.Must(t, err)
	s.expectNoLeak(first)

	// A start without a quorum replays no log.
	for _, n := range s.nodes {
		n.Crash()
	}
	testenv.Must(t, second.Start())
	if !s.awaitServed(s.name, nil, second).Equal(cert) {
		t.Error("without a quorum, the host serves another certificate")
	}

	// A recovery replaces the log with a snapshot, from which a new host then learns the record.
	second.Crash()
	_, err = second.Run(t.Context(), "recover", "--yes")
	testenv.Must(t, err)
	late := s.add(s.start(second), "--nonvoter")
	if !s.awaitServed(s.name, nil, second, late).Equal(cert) {
		t.Error("after a recovery from quorum loss, the hosts serve another certificate")
	}
	if snapshots, _ := filepath.Glob(late.DataDir + "/raft/snapshots/*/state.bin"); len(snapshots) == 0 {
		t.Error("the new host has received no Raft snapshot")
	}
	s.expectOrders(t, s.name)

	testRecoveryFromArchive(s, network, cert, second)

	testenv.Must(t, late.Terminate(stopTimeout))
	s.start(late, s.https("off")...)
	testenv.Eventually(t, "--https off closes the port on every host", func() bool {
		_, err := s.served(addressOf(second), s.name)
		_, refused := errors.AsType[*net.OpError](err)
		return refused && !strings.Contains(get(second, "/v1/status"), s.name)
	})
}

// testRecoveryFromArchive restores a copy of the site's archive on a new host. That is a rehearsal while the name leads to the
// original host, and a disaster recovery once it leads to the new one.
func testRecoveryFromArchive(s *certifiedSite, network *certifiedNetwork, old *x509.Certificate, original *testcluster.Node) {
	t := s.t
	testenv.Must(t, original.Stop())
	run(t, "cp", "-a", s.dir+"/archive", s.dir+"/rehearsal")
	testenv.Must(t, original.Cont())
	recovered := s.add(nil, append(s.https(s.name), "--archive", "file://"+s.dir+"/rehearsal", "--adopt-archive")...)
	s.awaitProblem(recovered, "another server responds at "+addressOf(original)+":80")
	run(t, "sqlite3", recovered.DB("app"), "SELECT * FROM t")
	s.expectOrders(t, s.name)
	if files := s.filesWith(filepath.Dir(recovered.DataDir), s.keyTraces(original)); len(files) > 0 {
		t.Errorf("the backup has brought a key into %q", files)
	}
	network.resolve(t, s.name, addressOf(recovered))
	s.awaitServed(s.name, old, recovered)
	s.expectOrders(t, s.name, s.name)
}

// The cluster has two hosts and a voting archive, so that the archive receives the Raft log.
func testCrashInMidOrder(t *testing.T, network *certifiedNetwork) {
	s := newCertifiedSite(t, 2, 24*time.Hour, authorityBehavior{holds: true})
	voting := []string{"--archive", "file://" + s.dir + "/archive", "--archive-votes"}
	first := s.add(nil, slices.Concat(voting, s.https(s.name))...)
	second := s.add(first, voting...)
	s.await(first, "a voting archive", func(st api.Status) bool { return st.Archive.Vote != nil && st.Archive.Vote.MayFail == 1 })
	network.resolve(t, s.name, addressOf(second))
	testenv.Eventually(t, "the order reaches its last step", func() (held bool) {
		s.with(func() { held = s.held > 0 })
		return held
	})
	first.Crash()
	s.with(func() { s.behavior.holds = false })
	s.awaitProblem(second, "was interrupted")

	s.awaitServed(s.name, nil, second) // only the archive's vote can have committed this certificate
	// The wait starts when the attempt is recorded, somewhat before the authority sees it.
	if orders := s.expectOrders(t, s.name, s.name); orders[1].at.Sub(orders[0].at) < 45*time.Second {
		t.Errorf("the new primary has not waited for the backoff: %+v", orders)
	}
	s.awaitServed(s.name, nil, second, s.start(first))
	s.expectNoLeak(second)
}

func testRenewalWithADeadName(t *testing.T, network *certifiedNetwork) {
	const lifetime = time.Minute
	s := newCertifiedSite(t, 3, lifetime, authorityBehavior{})
	dead := "www." + s.name
	both := s.name + " " + dead
	for _, name := range strings.Fields(both) {
		network.resolve(t, name, "127.3.0.1")
	}
	host := s.add(nil, s.https(s.name, dead)...)
	old := s.awaitServed(dead, nil, host)
	var initial []string // a resolver's cache can delay one of the names
	s.with(func() {
		for _, o := range s.orders {
			initial = append(initial, o.names)
		}
	})

	network.resolve(t, dead, "")
	renewed := s.awaitServed(s.name, old, host)
	if renewed.NotBefore.Before(old.NotBefore.Add(lifetime*2/3 - 2*time.Second)) {
		t.Errorf("the certificate from %v was renewed at %v", old.NotBefore, renewed.NotBefore)
	}
	if got, err := s.served(addressOf(host), dead); !got.Equal(old) && time.Now().Before(old.NotAfter) {
		t.Errorf("the dead name has lost its certificate before the expiry: %v", err)
	}
	s.awaitProblem(host, "the certificate of "+dead+" expires at")
	if out, err := host.Run(t.Context(), "health", "--cluster"); err == nil || !strings.Contains(out, dead) {
		t.Errorf("health reports %v:\n%s", err, out)
	}
	metrics := alerttest.New(t, filepath.Join("..", "..", "deploy", "alerts.yml"))
	metrics.Add(host.Name, get(host, "/metrics"))
	s.expectRetries(t, append(initial, both, s.name, both)...)

	network.resolve(t, dead, addressOf(host))
	s.awaitServed(dead, old, host)
	s.expectRetries(t, append(initial, both, s.name, both)...)
	s.await(host, "no finding", func(st api.Status) bool { return findHTTPS(append(st.Problems, st.Notices...), "") == nil })
	metrics.CheckFires(t, 15*time.Minute, "LsnodeCertificateExpiring", "LsnodeProblem")
}

func testRetriesAndRotation(t *testing.T, network *certifiedNetwork) {
	s := newCertifiedSite(t, 5, 64*24*time.Hour, authorityBehavior{reuses: true})
	www := "www." + s.name
	network.resolve(t, s.name, "127.5.0.1")
	network.resolve(t, www, "127.5.0.1")
	setPublicAddress(t, www, "") // only the authority cannot resolve it
	host := s.add(nil, s.https(s.name, www)...)
	s.awaitServed(s.name, nil, host)
	testenv.Eventually(t, "a retry for the rejected name has failed", func() bool {
		h := s.record(host)
		return len(h.Certificates) > 0 && h.Orders.RestIsDue
	})
	s.with(func() {
		failed := slices.DeleteFunc(slices.Clone(s.orders), func(o recordedOrder) bool { return !strings.Contains(o.names, www) })
		if s.validations != len(failed)+1 {
			t.Errorf("the orders %+v took %d validations, but the working name needs only one", s.orders, s.validations)
		}
	})

	client := &acme.Client{Directory: s.url}
	signIn := func(account state.Account) (acme.Account, error) {
		key, err := x509.ParsePKCS8PrivateKey(account.Key)
		testenv.Must(t, err)
		return client.GetAccount(t.Context(), acme.Account{PrivateKey: key.(crypto.Signer)})
	}
	account, err := signIn(s.record(host).Account)
	testenv.Must(t, err)
	account.Status = acme.StatusDeactivated
	_, err = client.UpdateAccount(t.Context(), account)
	testenv.Must(t, err)
	setPublicAddress(t, www, addressOf(host))
	write(t, host.DataDir, "https-retry", "")
	testenv.Eventually(t, "a new account", func() bool { return len(s.record(host).Account.Former) > 0 })
	write(t, host.DataDir, "https-retry", "")
	old := s.awaitServed(www, nil, host)

	// As behind NAT, only the authority reaches the host.
	for _, name := range []string{s.name, www} {
		network.resolve(t, name, "127.5.0.9")
		setPublicAddress(t, name, addressOf(host))
	}
	s.with(func() { s.orders = nil })
	before := s.record(host).Account
	_, err = host.Exec(t.Context(), "token", "rotate", "--data-dir", host.DataDir)
	testenv.Must(t, err)
	if renewed := s.awaitServed(www, old, host); bytes.Equal(renewed.RawSubjectPublicKeyInfo, old.RawSubjectPublicKeyInfo) {
		t.Error("the rotation has kept the certificate's key")
	}
	if _, err := signIn(before); !strings.Contains(fmt.Sprint(err), "deactivated") {
		t.Errorf("after the rotation, signing in with the former key returns %v", err)
	}
	s.await(host, "no finding", func(st api.Status) bool { return findHTTPS(append(st.Problems, st.Notices...), "") == nil })
	s.expectOrders(t, s.name+" "+www)
}

func testAdviceAndRateLimit(t *testing.T, network *certifiedNetwork) {
	const lifetime = 200 * time.Second
	s := newCertifiedSite(t, 4, lifetime, authorityBehavior{advisesRenewal: true, limitAfter: 2})
	webServer, err := net.Listen("tcp", "127.4.0.1:443")
	testenv.Must(t, err)
	defer webServer.Close()
	network.resolve(t, s.name, "127.4.0.1")
	host := s.add(nil, s.https(s.name)...)
	s.awaitProblem(host, "cannot serve HTTPS on 127.4.0.1:443")
	webServer.Close()
	old := s.awaitServed(s.name, nil, host)
	if renewed := s.awaitServed(s.name, old, host); renewed.NotBefore.After(old.NotBefore.Add(lifetime / 2)) {
		t.Errorf("despite the advice, the certificate from %v was renewed only at %v", old.NotBefore, renewed.NotBefore)
	}

	st := s.await(host, "the rate limit", func(st api.Status) bool { return findHTTPS(st.Notices, "too many certificates") != nil })
	_, when, _ := strings.Cut(findHTTPS(st.Notices, "").Remedy, "retries after ")
	if retry, err := time.Parse(time.RFC3339, when); err != nil || time.Until(retry) < 23*time.Hour {
		t.Errorf("the authority asks for a day, but the next order is at %q", when)
	}
	id, err := acme.ARIUniqueIdentifier(old)
	testenv.Must(t, err)
	if orders := s.expectOrders(t, s.name, s.name, s.name); orders[0].replaces != "" || orders[1].replaces != id {
		t.Errorf("the orders are %+v, want the second to replace %s", orders, id)
	}

	// The metrics of a certificate for 90 days fire no alert just before its renewal.
	metrics, now := alerttest.New(t, filepath.Join("..", "..", "deploy", "alerts.yml")), time.Now()
	metrics.Add(host.Name, fmt.Sprintf("lsnode_info{cluster=\"c\"} 1\nlsnode_certificate_start_timestamp_seconds{name=\"a\"} %d\n"+
		"lsnode_certificate_expiry_timestamp_seconds{name=\"a\"} %d\n", now.AddDate(0, 0, -60).Unix(), now.AddDate(0, 0, 30).Unix()))
	metrics.CheckSilent(t)
}

// TestClusterCertificateAfterUpgrade upgrades a cluster from the latest release, one node at a time. The certificate
// stays, and a node can go back. LSNODE_RELEASED_BIN names a binary of that release, which saves compiling it.
func TestClusterCertificateAfterUpgrade(t *testing.T) {
	if os.Getenv("LSNODE_RELEASED_BIN") == "" {
		if !testenv.Long() {
			t.Skip("it compiles the released version: LSNODE_LONG=1 runs it")
		}
		path, err := testcluster.BuildCommit(t.Context(), filepath.Join("..", ".."), testcluster.LatestRelease, "v1.0.0", t.TempDir())
		if errors.Is(err, testcluster.ErrNoCommit) {
			t.Skip(err)
		}
		testenv.Must(t, err)
		t.Setenv("LSNODE_RELEASED_BIN", path)
	}
	network := enterCertifiedNetwork(t)
	if network == nil {
		return
	}
	released, current := os.Getenv("LSNODE_RELEASED_BIN"), os.Getenv("LSNODE_BIN")
	s := newCertifiedSite(t, 1, 24*time.Hour, authorityBehavior{})
	var peer *testcluster.Node
	for range 3 {
		n := s.configure(peer, s.https(s.name)...)
		n.Binary = released
		peer = s.start(n)
	}
	network.resolve(t, s.name, addressOf(s.nodes[1]))
	cert := s.awaitServed(s.name, nil, s.nodes...)
	replace := func(n *testcluster.Node, binary string) {
		s.await(n, "three voters", func(st api.Status) bool { return st.Voters.MayFail == 1 })
		testenv.Must(t, n.Terminate(stopTimeout))
		n.Binary = binary
		s.start(n)
		if !s.awaitServed(s.name, nil, s.nodes...).Equal(cert) {
			t.Errorf("the hosts serve another certificate since %s runs %s", n.Name, binary)
		}
	}
	for _, n := range s.nodes {
		replace(n, current)
	}
	replace(s.nodes[2], released)
	s.expectOrders(t, s.name)
}
