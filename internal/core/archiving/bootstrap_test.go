package archiving

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"github.com/superfly/ltx"
)

// databaseAt returns an SQLite database of one page, whose user version is txid.
func databaseAt(txid walstream.TXID) []byte {
	page := make([]byte, 512)
	copy(page, "SQLite format 3\x00\x02\x00\x02\x02\x00\x40\x20\x20")
	// The page count, schema format, text encoding and user version, and an empty table.
	page[31], page[47], page[59], page[63], page[100], page[105] = 1, 4, 1, byte(txid), 13, 2
	return page
}

func checksumAt(txid walstream.TXID) walstream.Checksum {
	return walstream.ChecksumFlag.XOR(pagesum.Page(1, databaseAt(txid)))
}

// upload archives a commit of the database "app" in epoch 3. The first one is a snapshot.
func (n *testNode) upload(txid walstream.TXID) (key string) {
	var b bytes.Buffer
	enc, err := ltx.NewEncoder(&b)
	testenv.Must(n.t, err)
	testenv.Must(n.t, errors.Join(enc.EncodeHeader(ltx.Header{Version: ltx.Version, Flags: ltx.HeaderFlagNoChecksum, PageSize: 512,
		Commit: 1, MinTXID: ltx.TXID(txid), MaxTXID: ltx.TXID(txid), Timestamp: archivetest.Time(txid).UnixMilli()}),
		enc.EncodePage(ltx.PageHeader{Pgno: 1}, databaseAt(txid)), enc.Close()))
	s := layout.Segment{Level: layout.LevelSnapshot, Min: txid, Max: txid}
	c := layout.Contents{Epoch: 3, Post: checksumAt(txid), Time: archivetest.Time(txid),
		Sum: crc32.Checksum(b.Bytes(), crc32.MakeTable(crc32.Castagnoli))}
	if txid > 1 {
		s.Level, c.Pre = layout.LevelRaw, checksumAt(txid-1)
	}
	key = layout.EpochFolder("app", 3, false).Key(s)
	testenv.Must(n.t, n.store().Put(n.ctx, key, store.Bytes(b.Bytes()), c.Meta()))
	return key
}

// backUp leaves the archive of a cluster whose last primary ran at rivalAddress in epoch 3, and made two commits.
func (n *testNode) backUp() (snapshot, segment string) {
	n.record(termRecord(3, rivalAddress))
	archivetest.Build(n.t, n.store(), "app", "epoch 3")
	return n.upload(1), n.upload(2)
}

// bootstrap runs a bootstrap, and checks that a cluster is created exactly if no error is reported.
func (n *testNode) bootstrap() error {
	err := NewBootstrap(n.a, n.catalog).Run(n.ctx)
	if (err == nil) != (n.origin != nil) {
		n.t.Errorf("bootstrapped from %+v with error %v", n.origin, err)
	}
	return err
}

// occupyPath writes a file at the path of the database "app".
func (n *testNode) occupyPath(content []byte) (path string) {
	path = n.a.Config.ReplicaPath("app", "")
	testenv.Must(n.t, errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)))
	return path
}

func TestBootstrapReplacesOnlyItsOwnStoppedCluster(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a stopped cluster is restored and locked out": func(t *testing.T, n *testNode) {
			n.backUp()
			testenv.Must(t, n.bootstrap())
			if at := n.a.TXLog.Last("app"); at.Checksum != checksumAt(2) || n.origin.ID != "c" || n.origin.Epoch != 3 {
				t.Errorf("restored %s with the origin %+v", at, n.origin)
			}
			if o := n.owner(); o.Floor <= 3 {
				t.Errorf("the record is %+v", o)
			}
		},
		"a member responds": func(t *testing.T, n *testNode) {
			n.backUp()
			n.startRival()
			n.wantRefusal("would become a second primary", n.bootstrap)
		},
		"uploads arrive": func(t *testing.T, n *testNode) {
			n.backUp()
			n.startUploads(3)
			n.wantRefusal(errUploading.Error(), n.bootstrap)
		},
		"uploads cannot be observed": func(t *testing.T, n *testNode) {
			n.backUp()
			n.store().Inject(store.Fault{Kind: store.KindList, Err: errOutage, Times: 1})
			n.wantRefusal("for new uploads", n.bootstrap)
		},
		"a commit arrives during the download": func(t *testing.T, n *testNode) {
			n.backUp()
			n.afterDownload(func() { n.upload(3) })
			n.wantRefusal("during the recovery", n.bootstrap)
		},
		"another bootstrap finishes first": func(t *testing.T, n *testNode) {
			n.backUp()
			n.afterDownload(func() { testenv.Must(t, n.owner().Renew(n.ctx, n.store(), 77)) })
			if err := n.bootstrap(); !errors.Is(err, store.ErrChanged) || n.owner().Floor != 77 {
				t.Errorf("got error %v and the record %+v", err, n.owner())
			}
		},
		"another token": func(t *testing.T, n *testNode) {
			n.backUp()
			n.a.Config.Token = config.NewToken()
			n.wantRefusal(owner.ErrForeign.Error(), n.bootstrap)
		},
		"another cluster without a backup yet": func(t *testing.T, n *testNode) {
			n.record(termRecord(3, rivalAddress))
			n.startRival()
			n.a.Config.Token = config.NewToken()
			n.wantRefusal("may still be running", n.bootstrap)
		},
		"an unreadable record": func(t *testing.T, n *testNode) {
			n.store().Inject(store.Fault{Key: layout.ClusterKey, Err: errOutage})
			wantError(t, n.bootstrap(), "cannot determine whether the archive holds data")
		},
		"databases without a record": func(t *testing.T, n *testNode) {
			archivetest.Build(t, n.store(), "app", "epoch 3\nsnapshot 1")
			n.wantRefusal("that identifies their cluster", n.bootstrap)
		},
		"the epochs of an earlier rehearsal": func(t *testing.T, n *testNode) {
			n.record(termRecord(3, rivalAddress))
			archivetest.Build(t, n.store(), "app", "epoch 3\nsnapshot 1\nepoch 1000003 parent 3 branch 1\nraw 2-3")
			n.wantRefusal("mixes two histories", n.bootstrap)
		},
		"the replica of a follower that lost its data directory": func(t *testing.T, n *testNode) {
			replica := databaseAt(1)
			sqlitefile.SetMark(replica, sqlitefile.MarkFenced)
			n.a.Config.Databases = []config.Database{{Name: "app", Path: n.occupyPath(replica)}}
			registry, err := catalog.Open(*n.a.Config, n.catalog.Registry.File)
			testenv.Must(t, err)
			n.catalog.Registry = registry
			wantError(t, n.bootstrap(), dbfile.ErrFencedCopy.Error())
		},
		"the directory of a database within an archive": func(t *testing.T, n *testNode) {
			manifest := strings.TrimPrefix(layout.EpochFolder("app", 3, false).Manifest(), "app/")
			testenv.Must(t, n.store().Put(n.ctx, manifest, store.Bytes(nil), nil))
			n.wantRefusal("is not an archive", n.bootstrap)
		},
		"nothing to replicate": func(t *testing.T, n *testNode) {
			wantError(t, n.bootstrap(), "no database specified")
		},
	}, testURL)
}

// afterDownload calls do at the first listing after the database "app" has been restored.
func (n *testNode) afterDownload(do func()) {
	n.a.Stores = func(string) (store.Store, error) {
		return listHook{n.store(), func() {
			if do != nil && !n.a.TXLog.Last("app").IsZero() {
				do()
				do = nil
			}
		}}, nil
	}
}

// listHook calls a function before each listing.
type listHook struct {
	store.Store
	before func()
}

func (h listHook) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	h.before()
	return h.Store.List(ctx, prefix, after, delimited)
}

func TestBootstrapDropsNoDataSilently(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a file with other commits": func(t *testing.T, n *testNode) {
			n.backUp()
			other := databaseAt(3)
			path := n.occupyPath(other)
			n.wantRefusal("differs from the archive", n.bootstrap)
			first, _, _ := strings.Cut(n.bootstrap().Error(), "another archive")
			if !strings.Contains(first, "stop the application and pass --replace") || !strings.Contains(first, "do not pass --replace") {
				t.Errorf("the advice starts with %q, want both situations", first)
			}
			if now, err := os.ReadFile(path); err != nil || !slices.Equal(now, other) {
				t.Errorf("the file has changed: %v", err)
			}
		},
		"a file with an earlier archived state": func(t *testing.T, n *testNode) {
			n.backUp()
			path := n.occupyPath(databaseAt(1))
			testenv.Must(t, n.bootstrap())
			if aside, _ := filepath.Glob(path + ".replaced-*"); len(aside) == 0 || n.a.TXLog.Last("app").TXID != 2 {
				t.Errorf("restored %s and kept %v", n.a.TXLog.Last("app"), aside)
			}
		},
		"a database that cannot be restored": func(t *testing.T, n *testNode) {
			snapshot, _ := n.backUp()
			testenv.Must(t, n.store().Delete(n.ctx, snapshot))
			n.wantRefusal("--skip-database app", n.bootstrap)
			n.a.Config.SkipDatabases = []string{"app"}
			testenv.Must(t, n.bootstrap())
			if !slices.Equal(n.origin.Unregistered, []string{"app"}) {
				t.Errorf("the origin is %+v", n.origin)
			}
		},
		"a download that fails": func(t *testing.T, n *testNode) {
			_, segment := n.backUp()
			n.store().Corrupt(segment, []byte("damaged"))
			n.wantRefusal("restore database app", n.bootstrap)
		},
		"a listing that fails": func(t *testing.T, n *testNode) {
			n.backUp()
			n.store().Inject(store.Fault{Kind: store.KindList, Key: "app/", Err: errOutage})
			n.wantRefusal(errOutage.Error(), n.bootstrap)
		},
		"a damaged record of migrations": func(t *testing.T, n *testNode) {
			n.backUp()
			testenv.Must(t, n.store().Put(n.ctx, layout.TasksKey, store.Bytes([]byte("damaged")), nil))
			n.wantRefusal(errTaskRecordUnreadable.Error(), n.bootstrap)
		},
	}, testURL)
}
