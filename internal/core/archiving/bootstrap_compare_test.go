package archiving

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/ltxfile"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// twinPages returns a database with the same text in two pages. Its checksum does not depend on the text.
func twinPages(text string) []byte {
	first, page := databaseAt(1), make([]byte, 512)
	first[31] = 3 // the page count
	copy(page[100:], text)
	return slices.Concat(first, page, page)
}

// backUpContent leaves an archive with one snapshot, and returns its key.
func (n *testNode) backUpContent(content []byte) (key string) {
	n.record(termRecord(3, rivalAddress))
	archivetest.Build(n.t, n.store(), "app", "epoch 3")
	c := ltxfile.NewCollector(n.t.TempDir())
	defer c.Close()
	txn := walstream.Txn{Header: walstream.Header{Kind: walstream.KindPages, PageSize: 512, PageCount: uint32(len(content) / 512)}}
	txn.Pages = func(yield func(walstream.Page, error) bool) {
		for i := range txn.PageCount {
			if !yield(walstream.Page{No: i + 1, Data: content[i*512:][:512]}, nil) {
				return
			}
		}
	}
	testenv.Must(n.t, c.Add(&txn))
	f, err := c.Build(n.ctx, ltxfile.Header{Min: 1, Max: 1, Time: archivetest.Time(1)}, nil)
	testenv.Must(n.t, err)
	defer f.Close()
	key = layout.EpochFolder("app", 3, false).Key(layout.Segment{Level: layout.LevelSnapshot, Min: 1, Max: 1})
	testenv.Must(n.t, n.store().Put(n.ctx, key, f, layout.Contents{Epoch: 3, Post: f.Pages, Time: f.Header.Time, Sum: f.Sum}.Meta()))
	return key
}

func TestBootstrapComparesThePagesOfAFileWithTheNewestChecksum(t *testing.T) {
	recoverOver := func(t *testing.T, n *testNode, file []byte, wantRenamed bool) {
		t.Helper()
		path := n.occupyPath(file)
		testenv.Must(t, n.bootstrap())
		if got, err := os.ReadFile(path); err != nil || bytes.Count(got, []byte("paid")) != 2 {
			t.Errorf("the recovered file lacks the archive's changes: %v", err)
		}
		if aside, _ := filepath.Glob(path + ".replaced-*"); (len(aside) > 0) != wantRenamed {
			t.Errorf("renamed files: %v", aside)
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"changes that cancel out": func(t *testing.T, n *testNode) {
			n.backUpContent(twinPages("paid"))
			recoverOver(t, n, twinPages("open"), true)
		},
		"equal pages": func(t *testing.T, n *testNode) {
			n.backUpContent(twinPages("paid"))
			recoverOver(t, n, twinPages("paid"), false)
		},
		"an equal replica": func(t *testing.T, n *testNode) {
			replica := twinPages("paid")
			n.backUpContent(replica)
			sqlitefile.SetMark(replica[:512], sqlitefile.MarkFenced)
			recoverOver(t, n, replica, false)
		},
		"a damaged archive leaves only the file": func(t *testing.T, n *testNode) {
			n.store().Corrupt(n.backUpContent(twinPages("paid")), []byte("damaged"))
			recoverOver(t, n, twinPages("paid"), false)
		},
		"cold storage leaves only the file": func(t *testing.T, n *testNode) {
			key := n.backUpContent(twinPages("paid"))
			n.store().Inject(store.Fault{Kind: store.KindGet, Key: key, Err: store.ErrOffline})
			recoverOver(t, n, twinPages("paid"), false)
		},
		"a commit during the download stays": func(t *testing.T, n *testNode) {
			key := n.backUpContent(twinPages("paid"))
			path, newer := n.occupyPath(twinPages("paid")), twinPages("paid")
			copy(newer[700:], "new row")
			n.store().Inject(store.Fault{Kind: store.KindGet, Key: key, Delay: 2 * time.Minute, Times: 1})
			time.AfterFunc(time.Minute, func() { n.occupyPath(newer) })
			n.wantRefusal("has changed during the recovery", n.bootstrap)
			if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, newer) {
				t.Errorf("the file has lost the commit: %v", err)
			}
		},
		"an outage decides nothing": func(t *testing.T, n *testNode) {
			key := n.backUpContent(twinPages("paid"))
			path := n.occupyPath(twinPages("open"))
			n.store().Inject(store.Fault{Kind: store.KindGet, Key: key, Err: errOutage})
			n.wantRefusal(errOutage.Error(), n.bootstrap)
			if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, twinPages("open")) {
				t.Errorf("the file has changed: %v", err)
			}
		},
	}, testURL)
}

func TestComparisonFailsWhileTheOnlyReadableDestinationIsDown(t *testing.T) {
	failWith := func(faults ...error) func(*testing.T, *testNode) {
		return func(_ *testing.T, n *testNode) {
			for _, fault := range faults {
				key := n.backUpContent(twinPages("paid"))
				n.store().Inject(store.Fault{Kind: store.KindGet, Key: key, Err: fault})
				slices.Reverse(n.a.destinations) // the helpers use the first destination
			}
			n.occupyPath(twinPages("open"))
			n.wantRefusal(errOutage.Error(), n.bootstrap)
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"the first is in cold storage":  failWith(store.ErrOffline, errOutage),
		"the second is in cold storage": failWith(errOutage, store.ErrOffline),
	}, testURL, secondURL)
}
