package testcluster_test

import (
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// listing is one database's entry in the output of "lsnode archive list --json".
type listing struct {
	Epochs   []listedFolder
	Problems []string
}

type listedFolder struct {
	Epoch, Parent walstream.Epoch
	Branch, Last  walstream.TXID
	OnChain       bool `json:"on_chain"`
	Beyond        int
}

// list returns the listing of the only database in the archive.
func (a *onS3) list() listing {
	a.t.Helper()
	out, err := a.Nodes[0].Exec(a.ctx, "archive", "list", "--json", a.direct())
	testenv.Must(a.t, err)
	var all []listing
	testenv.Must(a.t, json.Unmarshal([]byte(out), &all))
	if len(all) != 1 {
		a.t.Fatalf("the archive has %d databases", len(all))
	}
	return all[0]
}

// child returns the archive folder of the epoch that continues from the given epoch, or the zero value if
// there is none.
func (l listing) child(of walstream.Epoch) listedFolder {
	for _, f := range l.Epochs {
		if f.Parent == of {
			return f
		}
	}
	return listedFolder{}
}

// folder returns the folder of the given epoch, or the zero value if there is none.
func (l listing) folder(epoch walstream.Epoch) listedFolder {
	for _, f := range l.Epochs {
		if f.Epoch == epoch {
			return f
		}
	}
	return listedFolder{}
}

// TestDeposedPrimaryAndArchive checks that a restore ignores objects that a deposed primary writes to the
// archive too late. The test partitions the primary from the other nodes but not from the archive. One of its
// uploads arrives after the new primary has started archiving. The test then adds bogus objects to the old
// epoch's folder.
func TestDeposedPrimaryAndArchive(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts a cluster for a less common case")
	a, through := newOnHub(t, time.Duration(pick(3, 9))*time.Minute, testcluster.Options{Args: calm})
	a.deposePrimaries(t, through)
}

func (a *onS3) deposePrimaries(t *testing.T, through map[*testcluster.Node]*s3server.Proxy) {
	a.startAll()
	for range pick(1, 5) {
		a.deposeOnce(through)
	}
	// "lsnode archive check" may complain about the bogus objects that the test planted. It must mark each
	// problem as being in data that an ordinary restore never reads.
	out, _ := a.Nodes[0].Exec(a.ctx, "archive", "check", a.direct(), "--json")
	var checked []struct {
		Problems []struct {
			Text   string `json:"error"`
			Unread bool
		}
	}
	testenv.Must(a.t, json.Unmarshal([]byte(out), &checked))
	for _, p := range checked[0].Problems {
		if !p.Unread {
			t.Errorf("archive check: %s", p.Text)
		}
	}
}

// TestArchiveWaitsForMajority checks that the primary archives only commits that a quorum has. The test kills
// all followers. The primary keeps its lease for a few seconds and can still reach the archive, but it must not
// archive the commits of that period.
func TestArchiveWaitsForMajority(t *testing.T) {
	t.Parallel()
	newOnS3(t, 2*time.Minute, testcluster.Options{Args: calm}).archiveWaitsForMajority(t)
}

func (a *onS3) archiveWaitsForMajority(t *testing.T) {
	a.startAll()
	primary := a.primary()
	bank := a.writer(primary, "bank", "--reopen", "--rate", "100")
	a.waitMore(bank, 20)
	a.waitArchived(primary)
	var others []*testcluster.Node
	for _, n := range a.Nodes {
		if n != primary {
			n.Kill()
			others = append(others, n)
		}
	}
	committed := func() *oracle.Record {
		r, err := oracle.Read(a.records...)
		testenv.Must(a.t, err)
		return r
	}
	before, since := committed(), time.Now()
	a.eventually("end of the term", func() bool { return !testcluster.IsPrimary(a.status(primary)) }, nil)
	alone := committed().Committed() - before.Committed()
	t.Logf("%d commits in the %s of the term without followers", alone, time.Since(since))
	if alone == 0 {
		t.Error("there is none to show anything by")
	}
	r, err := a.restore(a.direct())
	testenv.Must(a.t, err)
	found, err := before.Check(a.ctx, r.path)
	testenv.Must(a.t, err)
	if n := len(found.Phantom); n > 0 {
		t.Errorf("%d commits are archived that no majority has", n)
	}
	bank.Kill()
	for _, n := range others {
		testenv.Must(a.t, a.StartNode(n))
	}
	testenv.Must(a.t, a.WaitSettled(a.ctx))
	a.checkArchive(a.primary())
	t.Logf("%+v", a.verify())
}

// newOnHub creates a cluster in network namespaces that archives to S3. Each node reaches the S3 server
// through its own fault-injecting proxy, which stays reachable when nodes are partitioned from each other.
// newOnHub also returns those proxies.
func newOnHub(t *testing.T, limit time.Duration, o testcluster.Options) (*onS3, map[*testcluster.Node]*s3server.Proxy) {
	t.Helper()
	o.Namespace = true
	w := newWorld(t, limit, o)
	a := &onS3{server: startS3(w)}
	front := func() *s3server.Proxy {
		l, err := w.Network.Hub().Listen("tcp", testcluster.HubAddress+":0")
		testenv.Must(w.t, err)
		p, err := s3server.StartProxyAt(l, a.server.Endpoint(), w.rng.Uint64(), nil)
		testenv.Must(w.t, err)
		t.Cleanup(func() {
			if err := p.Close(); err != nil {
				t.Error(err)
			}
		})
		return p
	}
	through := map[*testcluster.Node]*s3server.Proxy{}
	for _, n := range w.Nodes {
		through[n] = front()
		n.Args = slices.Concat(archivingTo(s3server.URL(through[n].Endpoint(), prefix)), n.Args)
	}
	direct := front().Endpoint()
	a.archived = &archived{world: w, url: s3server.URL(direct, prefix), dir: a.server.DataDir(), token: filepath.Join(w.Dir, "token"),
		directEndpoint: direct}
	return a, through
}

// deposeOnce runs one iteration of TestDeposedPrimaryAndArchive: it partitions the primary, checks the archive
// after the failover, and heals the partition.
func (a *onS3) deposeOnce(through map[*testcluster.Node]*s3server.Proxy) {
	a.t.Helper()
	banks := a.startBanks(50)
	old := a.ready(banks)
	epoch := walstream.Epoch(a.status(old).Epoch)

	a.waitArchived(old) // Make sure that the archive has a folder for this epoch.

	// Make the S3 proxy delay the primary's next upload. The upload stays in flight during the coming network
	// partition, and arrives only after the new primary has started archiving.
	arrive := make(chan struct{})
	delayed := a.filter
	delayed.Until = arrive
	through[old].Set(delayed)
	through[old].Reset()
	a.eventually("segment under way", func() bool { return through[old].Counts()["PUT"].In > 0 }, nil)
	since := app.Clock()
	testenv.Must(a.t, a.Network.Cut(int(old.Name[1]-'0')))
	heir, took := a.takeover(banks, old, since)
	checkReadOnly(a.t, old)
	a.waitCommitsElsewhere(banks, old, 50)
	var l listing
	a.waitListing("the heir's folder", &l, func() bool { return l.child(epoch).Branch > 0 })
	close(arrive)
	a.waitListing("late segment", &l, func() bool { return l.folder(epoch).Last > l.child(epoch).Branch })
	late := l.folder(epoch)
	a.plantObjects(epoch)
	a.waitCommitsElsewhere(banks, old, 30)
	a.finishAll(banks)
	a.checkArchive(a.primary(old))
	l = a.list()
	next, was := l.child(epoch), l.folder(epoch)
	a.t.Logf("%s after %s after %s, from transaction %d of %d on; %d objects after it are in the old folder",
		heir, old, took, next.Branch, late.Last, was.Beyond)
	if next.Branch >= late.Last || late.Beyond < 1 || was.Beyond < late.Beyond+2 || !was.OnChain {
		a.t.Errorf("the folders are %+v and %+v", was, next)
	}

	through[old].Set(a.filter)
	sent := through[old].Writes() // as a follower, it probes whether it could write
	testenv.Must(a.t, a.Network.Heal())
	testenv.Must(a.t, a.WaitSettled(a.ctx))
	a.checkArchive(a.primary())
	if a.primary() != old && through[old].Writes() != sent {
		a.t.Errorf("%s has written to the archive after it was deposed", old)
	}
	a.t.Logf("%+v", a.verify())
}

// waitCommitsElsewhere waits until the applications have made n more commits in total, not counting those on
// the given node. On a busy machine the primary may change during the wait, so the commits may be spread over
// several nodes.
func (a *onS3) waitCommitsElsewhere(banks map[*testcluster.Node]*app.Child, except *testcluster.Node, n int64) {
	a.t.Helper()
	count := func() (all int64) {
		for on, bank := range banks {
			if on != except {
				all += bank.Last().Count
			}
		}
		return all
	}
	from := count()
	a.eventually("commits on other nodes", func() bool { return count() >= from+n }, from)
}

// eventually polls the ok function until it returns true, and fails the test on timeout. The other two
// arguments appear in the failure message: the name of the awaited condition, and any additional state to
// print.
func (w *world) eventually(what string, ok func() bool, last any) {
	w.t.Helper()
	if !testenv.Poll(w.ctx, ok) {
		w.t.Fatalf("wait for %s: %v; there is %+v", what, w.ctx.Err(), last)
	}
}

// waitListing lists the archive repeatedly, storing each result in *l, until the ok function returns true.
func (a *onS3) waitListing(what string, l *listing, ok func() bool) {
	a.t.Helper()
	for *l = a.list(); !ok(); *l = a.list() {
		select {
		case <-a.ctx.Done():
			a.t.Fatalf("wait for %s: the archive has %+v", what, *l)
		case <-time.After(300 * time.Millisecond): // poll slowly: each listing starts a process
		}
	}
}

// plantObjects writes a bogus segment (a file of commits) and a bogus snapshot into the archive folder of a
// finished epoch. They are copies of valid objects, renamed to claim TXIDs beyond the point where the next
// epoch took over. A restore that failed to ignore such objects would choose them.
func (a *onS3) plantObjects(epoch walstream.Epoch) {
	a.t.Helper()
	l := a.list()
	newest := l.Epochs[len(l.Epochs)-1]
	st, err := open.Open(a.ctx, s3server.URL(a.server.Endpoint(), prefix), open.Options{})
	testenv.Must(a.t, err)
	old := layout.EpochFolder(testcluster.DatabaseName, epoch, false)
	first := layout.EpochFolder(testcluster.DatabaseName, l.Epochs[0].Epoch, false)
	for _, copied := range []struct{ from, to string }{
		{a.lastKey(st, old.Level(layout.LevelRaw)), old.Key(layout.Segment{Level: layout.Level1h, Min: l.child(epoch).Branch + 1, Max: newest.Last + 1000})},
		{a.lastKey(st, first.Level(layout.LevelSnapshot)), old.Key(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: newest.Last + 1000})},
	} {
		r, object, err := st.Get(a.ctx, copied.from, 0, -1)
		testenv.Must(a.t, err)
		b, err := io.ReadAll(r)
		testenv.Must(a.t, errors.Join(err, r.Close()))
		testenv.Must(a.t, st.Put(a.ctx, copied.to, store.Bytes(b), object.Meta))
	}
}

// lastKey returns the last key in st that starts with prefix.
func (a *onS3) lastKey(st store.Store, prefix string) (key string) {
	a.t.Helper()
	for o, err := range st.List(a.ctx, prefix, "", false) {
		testenv.Must(a.t, err)
		key = o.Key
	}
	return key
}
