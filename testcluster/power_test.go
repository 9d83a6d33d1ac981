package testcluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// powerCluster is a cluster whose hosts can lose power. It tracks which commits must survive.
type powerCluster struct {
	*world
	cut map[int64]bool // worker IDs of the writers whose host lost power
	// The sealed set holds the commits that must survive all later power failures. The test adds a commit when
	// a quorum confirms it. After cutting a host's power, the test can also add the commits that the running
	// primary has.
	sealed map[oracle.Key]bool
}

func newPowerCluster(t *testing.T, limit time.Duration, o testcluster.Options) *powerCluster {
	t.Helper()
	o.Disks = true
	return &powerCluster{world: started(t, limit, o), cut: map[int64]bool{}, sealed: map[oracle.Key]bool{}}
}

func (p *powerCluster) host(n *testcluster.Node) *testcluster.Host {
	return p.Hosts[slices.Index(p.Nodes, n)]
}

// chance returns true with probability 1/n.
func (p *powerCluster) chance(n int) bool { return p.rng.IntN(n) == 0 }

// startSyncing repeatedly asks a node to make its commits durable on a quorum. The returned function stops the
// requests and lists the commits known to be durable.
//
// The last argument is the path of the file in which the application logs its commits.
func (p *powerCluster) startSyncing(n *testcluster.Node, record string) (sealed func() []oracle.Key) {
	var (
		wg   sync.WaitGroup
		last []oracle.Key
	)
	ctx, stop := context.WithCancel(p.ctx)
	wg.Go(func() {
		for ctx.Err() == nil {
			before, err := oracle.Read(record)
			if err != nil {
				continue // Retry: the writer may not have created the file yet.
			}
			a, err := p.sync(n, time.Second)
			if err == nil && a.Code == http.StatusOK {
				last = before.Held()
			}
		}
	})
	return func() []oracle.Key { stop(); wg.Wait(); return last }
}

// seal adds the given commits to the set that must survive a power failure.
func (p *powerCluster) seal(keys []oracle.Key) {
	for _, k := range keys {
		p.sealed[k] = true
	}
}

// sealVisible adds all commits in n's database to the set that must survive a power failure.
func (p *powerCluster) sealVisible(n *testcluster.Node) {
	p.t.Helper()
	rows, err := oracle.Rows(p.ctx, n.DB(testcluster.DatabaseName))
	testenv.Must(p.t, err)
	for k := range rows {
		p.sealed[k] = true
	}
}

// load starts a writer on the primary that, like most applications, does not fsync its commits. With
// probability 2/3 it also starts a loop of sync requests, each of which waits until a quorum has all earlier
// commits on disk. It returns after a random delay.
//
// The results are the writer, its worker ID, and a function that stops the loop and returns the commits that
// the requests confirmed.
func (p *powerCluster) load(primary *testcluster.Node) (bank *app.Child, worker int64, sealed func() []oracle.Key) {
	p.t.Helper()
	// Vary the checkpoint interval. Frequent checkpoints reset the WAL often; rare ones leave many commits in a
	// WAL that has not been fsynced.
	every := []string{"20", "200", "1000"}[p.rng.IntN(3)]
	bank = p.writer(primary, "bank", "--rate", []string{"0", "300"}[p.rng.IntN(2)], "--autocheckpoint", every)
	sealed = func() []oracle.Key { return nil }
	// One time in three, never ask the node to make commits durable. The node then fsyncs its log only after a
	// delay.
	if !p.chance(3) {
		sealed = p.startSyncing(primary, p.records[len(p.records)-1])
	}
	p.waitMore(bank, 30)
	p.pause(time.Second)
	return bank, int64(p.workers), sealed
}

// boot powers the hosts on and starts their nodes. On each host, with probability 1/3, it starts a writer
// before lsnode. It returns those writers.
func (p *powerCluster) boot(hosts ...*testcluster.Host) (early []*app.Child) {
	p.t.Helper()
	for _, h := range hosts {
		testenv.Must(p.t, h.PowerOn())
	}
	for _, h := range hosts {
		if p.chance(3) {
			early = append(early, p.writer(h.Node, "bank", "--reopen", "--rate", "100"))
		}
		if p.chance(2) {
			p.pause(100 * time.Millisecond)
		}
		testenv.Must(p.t, p.StartNode(h.Node))
	}
	return early
}

// check verifies that all replicas are equal, and that each commit is accounted for:
//   - A commit that the test marked as durable must be in the database.
//   - Other commits must be in the database or in a node's quarantine directory.
//   - The exception is a host that lost power. Its writers' last commits may vanish if they were not marked as
//     durable.
func (p *powerCluster) check() {
	p.t.Helper()
	testenv.Must(p.t, p.WaitSettled(p.ctx))
	_, err := p.Compare(p.ctx)
	testenv.Must(p.t, err)
	record, err := oracle.Read(p.records...)
	testenv.Must(p.t, err)
	path := p.Nodes[0].DB(testcluster.DatabaseName)
	found, err := record.Check(p.ctx, path)
	testenv.Must(p.t, err)
	missing := found.Missing
	found.Missing = nil
	testenv.Must(p.t, found.Err())
	for _, k := range missing {
		if p.sealed[k] {
			p.t.Errorf("%+v is gone; a sync had answered, or a primary had gone on with it", k)
		}
	}
	rows, err := oracle.Rows(p.ctx, path)
	testenv.Must(p.t, err)
	// newest maps each writer's ID to the sequence number of its last surviving commit. A commit survives if it
	// is in the database or in a quarantined copy.
	newest := map[int64]int64{}
	for k := range rows {
		newest[k.Worker] = max(newest[k.Worker], k.Seq)
	}
	var copies []string
	for _, e := range p.quarantineEntries() {
		copies = append(copies, e.path)
		p.checkQuarantineEntry(e, newest)
	}
	lost, err := record.FindIn(p.ctx, missing, copies)
	testenv.Must(p.t, err)
	for _, k := range lost {
		if !p.cut[k.Worker] {
			p.t.Errorf("%+v is gone, and its host never lost power", k)
		}
		if k.Seq <= newest[k.Worker] {
			p.t.Errorf("%+v is gone, and the later %d is there", k, newest[k.Worker])
		}
	}
	p.t.Logf("%d commits, %d of them in quarantine (%d entries), %d gone with the power, %d had to stay",
		record.Committed(), len(missing)-len(lost), len(copies), len(lost), len(p.sealed))
}

// quarantineEntry describes a database file that a node saved in its quarantine directory to preserve lost
// commits. It holds the fields of entry.json that the test uses.
type quarantineEntry struct {
	path string
	From string `json:"from"`
	To   string `json:"to"`
	File string `json:"file"`
}

// quarantineEntries lists the database files that the nodes saved in their quarantine directories to preserve
// lost commits.
func (p *powerCluster) quarantineEntries() (all []quarantineEntry) {
	p.t.Helper()
	for _, n := range p.Nodes {
		paths, err := filepath.Glob(filepath.Join(n.DataDir, "quarantine", "*", "entry.json"))
		testenv.Must(p.t, err)
		for _, path := range paths {
			text, err := os.ReadFile(path)
			testenv.Must(p.t, err)
			var e quarantineEntry
			testenv.Must(p.t, json.Unmarshal(text, &e))
			e.path = filepath.Join(filepath.Dir(path), e.File)
			all = append(all, e)
		}
	}
	return all
}

// checkQuarantineEntry checks that a quarantined database has every commit that its node had logged. It also
// updates the given map with each writer's last commit.
//
// Each epoch starts with one transaction that adds no row, and every other transaction adds one. The minimum
// row count is therefore the last TXID minus the epoch number.
//
// The check is skipped in two cases:
//   - The cluster has nonvoters.
//   - No logged commit was lost. The quarantined file may then lag behind the log.
func (p *powerCluster) checkQuarantineEntry(e quarantineEntry, newest map[int64]int64) {
	p.t.Helper()
	got, err := oracle.Rows(p.ctx, e.path)
	testenv.Must(p.t, err)
	for k := range got {
		newest[k.Worker] = max(newest[k.Worker], k.Seq)
	}
	var epoch, txid int
	_, err = fmt.Sscanf(e.To, "%x/%x", &epoch, &txid)
	testenv.Must(p.t, err)
	if !p.Nonvoters && e.From != e.To && len(got) < txid-epoch {
		p.t.Errorf("%s holds %d commits; %d had been logged", e.path, len(got), txid-epoch)
	}
}

// primaryFails cuts the primary's power and lets another node take over. The old primary then boots and must
// rejoin. Unflushed writes are lost, so its database file may have more or fewer commits than lsnode's
// transaction log on that host.
func (p *powerCluster) primaryFails() {
	old := p.primary()
	bank, worker, sealed := p.load(old)
	testenv.Must(p.t, p.host(old).PowerOff(p.rng, bank))
	p.cut[worker] = true
	p.seal(sealed())
	heir := p.primary(old)
	p.sealVisible(heir)
	var next *app.Child
	if p.chance(2) {
		next = p.writer(heir, "bank", "--rate", "200")
		p.waitMore(next, 20)
	}
	early := p.boot(p.host(old))
	testenv.Must(p.t, p.WaitSettled(p.ctx))
	if next != nil {
		p.finish(next)
	}
	p.finish(early...)
}

// followerFails cuts a follower's power while it applies commits.
func (p *powerCluster) followerFails() {
	primary := p.primary()
	follower := p.Nodes[(slices.Index(p.Nodes, primary)+1+p.rng.IntN(2))%3]
	bank, _, sealed := p.load(primary)
	reader := p.app(follower, "reader")
	p.waitMore(reader, 3)
	testenv.Must(p.t, p.host(follower).PowerOff(p.rng, reader))
	p.waitMore(bank, 50)
	early := p.boot(p.host(follower))
	reader = p.app(follower, "reader", "--reopen")
	p.waitMore(reader, 5)
	testenv.Must(p.t, p.WaitSettled(p.ctx))
	p.finish(append(early, reader, bank)...)
	p.seal(sealed())
	p.sealVisible(primary)
}

// allFail cuts the power of all hosts concurrently.
func (p *powerCluster) allFail() {
	primary := p.primary()
	bank, worker, sealed := p.load(primary)
	var wg sync.WaitGroup
	ends := make([]error, len(p.Hosts))
	for i, h := range p.Hosts {
		rng := rand.New(rand.NewPCG(p.rng.Uint64(), 1))
		var apps []*app.Child
		if h.Node == primary {
			apps = append(apps, bank)
		}
		wg.Go(func() { ends[i] = h.PowerOff(rng, apps...) })
	}
	wg.Wait()
	for _, err := range ends {
		testenv.Must(p.t, err)
	}
	p.cut[worker] = true
	p.seal(sealed())
	early := p.boot(p.Hosts...)
	testenv.Must(p.t, p.WaitSettled(p.ctx))
	p.finish(early...)
}

// TestPowerFails checks which commits survive when the primary, a follower or all hosts lose power.
//
// The application does not fsync, so recent commits may be lost. A commit must survive if a quorum confirmed
// it, or if it was visible on a primary that stayed up.
//
// A lost commit that reached a node's transaction log must end up in that node's quarantine directory.
func TestPowerFails(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	p := newPowerCluster(t, time.Duration(pick(4, 40))*time.Minute, testcluster.Options{Args: calm})
	for i := range pick(3, 60) {
		fail := []func(){p.primaryFails, p.allFail, p.followerFails, p.primaryFails, p.allFail}[i%5]
		t.Logf("round %d", i+1)
		fail()
		p.check()
	}
}

// TestPowerFailsOnSoleVoter cuts the power of a cluster's only voter. After the reboot, the voter's database
// must contain every commit that the voter had confirmed as durable. The follower must converge to that
// database.
func TestPowerFailsOnSoleVoter(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "waits for several failovers or restarts")
	p := newPowerCluster(t, time.Duration(pick(3, 20))*time.Minute, testcluster.Options{Nonvoters: true, Size: 2})
	first := p.Nodes[0]
	for range pick(2, 40) {
		bank, worker, sealed := p.load(first)
		testenv.Must(p.t, p.host(first).PowerOff(p.rng, bank))
		p.cut[worker] = true
		p.seal(sealed())
		early := p.boot(p.host(first))
		_, err := first.WaitFor(p.ctx, "a primary", testcluster.IsPrimary)
		testenv.Must(p.t, err)
		next := p.writer(first, "bank", "--count", "20")
		_, err = next.Wait()
		testenv.Must(p.t, err)
		p.finish(early...)
		// Wait until the new commits are on disk before marking them as ones that must survive. Otherwise the
		// next power failure could legitimately lose them.
		p.mustSync(first, 10*time.Second, http.StatusOK)
		p.sealVisible(first)
		p.check()
	}
}

// TestPowerFailsAfterCheckpoint cuts the power of a primary without a third voter just after a sync, a checkpoint or a
// WAL restart. The application never fsyncs. Linux has written the newest WAL, but perhaps not the checkpointed pages.
func TestPowerFailsAfterCheckpoint(t *testing.T) {
	t.Parallel()
	if !long() {
		t.Skip("it reboots a host many times: LSNODE_LONG=1 runs it")
	}
	testenv.Tool(t, "sqlite3")
	for _, hosts := range []int{1, 2} {
		t.Run(fmt.Sprint(hosts, " hosts"), func(t *testing.T) {
			p := newPowerCluster(t, 10*time.Minute, testcluster.Options{Size: hosts, Args: calm})
			for _, steps := range []string{
				"commit sync commit sync",
				"commit sync commit PASSIVE sync",
				"commit sync commit FULL sync commit writeback",
				"commit sync commit RESTART commit sync",
				"commit sync commit RESTART commit sync commit sync",
				"commit sync commit TRUNCATE sync writeback",
				"commit sync commit TRUNCATE commit sync",
			} {
				p.cutPowerAfter(steps)
			}
		})
	}
}

// cutPowerAfter performs steps on the primary, and checks its files after a power failure, before lsnode can repair them
// from its log. A word in capitals is the mode of a checkpoint.
func (p *powerCluster) cutPowerAfter(steps string) {
	primary := p.primary()
	path := primary.DB(testcluster.DatabaseName)
	run := func(sql string) string {
		out, err := exec.Command("sqlite3", "-cmd", ".timeout 10000", path, "PRAGMA synchronous=OFF; "+sql).CombinedOutput()
		if err != nil {
			p.t.Fatalf("%s: %s: %v: %s", steps, sql, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	// Each commit creates a table, so that it rewrites few of the earlier commits' pages.
	var tables, confirmed []string
	for step := range strings.FieldsSeq(steps) {
		switch step {
		case "commit":
			tables = append(tables, fmt.Sprint("t", p.rng.Uint64()))
			run("CREATE TABLE " + tables[len(tables)-1] + " AS SELECT 'kept'")
		case "sync":
			p.mustSync(primary, time.Minute, http.StatusOK)
			confirmed = tables
		case "writeback":
			testenv.Must(p.t, exec.Command("sync", path+"-wal").Run())
		default:
			p.waitUntil("a complete checkpoint", func() bool { return strings.HasPrefix(run("PRAGMA wal_checkpoint("+step+")"), "0|") })
		}
	}
	testenv.Must(p.t, p.host(primary).PowerOff(p.rng))
	testenv.Must(p.t, p.host(primary).PowerOn())
	check := func(when string) {
		for _, table := range confirmed {
			if got := run("SELECT * FROM " + table + "; PRAGMA integrity_check"); got != "kept\nok" {
				p.t.Fatalf("%s: %s, a confirmed table and the integrity check give %q", steps, when, got)
			}
		}
	}
	check("after the boot")
	testenv.Must(p.t, p.StartNode(primary))
	testenv.Must(p.t, p.WaitSettled(p.ctx))
	check("after lsnode's start")
	_, err := p.Compare(p.ctx)
	testenv.Must(p.t, err)
}

// TestDiskLosesPower checks that a Disk that loses power keeps fsynced data and sometimes loses other data.
func TestDiskLosesPower(t *testing.T) {
	testenv.Extended(t, "mounts a file system")
	t.Parallel()
	if why := testcluster.DiskMissing(); why != "" {
		testenv.Missing(t, testenv.Loop, "%s", why)
	}
	dir := t.TempDir()
	mount := filepath.Join(dir, "mount")
	d, err := testcluster.NewDisk(filepath.Join(dir, "image"), mount, 16<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := d.PowerOff(); err != nil {
			t.Error(err)
		}
	}()
	lost := 0
	for seed := range uint64(8) {
		path := filepath.Join(mount, fmt.Sprint("file-", seed))
		f, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		synced, later := make([]byte, 20000), make([]byte, 30000)
		for _, b := range [][]byte{synced, later} {
			for i := range b {
				b[i] = 1
			}
		}
		for _, step := range []func() error{
			func() error { _, err := f.Write(synced); return err }, f.Sync,
			func() error { _, err := f.Write(later); return err },
			func() error { return d.Fail(rand.New(rand.NewPCG(seed, 1))) }, f.Close, d.PowerOff, d.PowerOn,
		} {
			if err := step(); err != nil {
				t.Fatal(err)
			}
		}
		got, err := os.ReadFile(path)
		if err != nil || len(got) < len(synced) || string(got[:len(synced)]) != string(synced) {
			t.Errorf("seed %d: %d bytes, %v", seed, len(got), err)
		}
		if string(got) != string(synced)+string(later) {
			lost++
		}
	}
	if lost == 0 {
		t.Error("all that was not made durable was there each time")
	}
	t.Logf("something was lost %d times of 8", lost)
}
