package daemon

import (
	"bytes"
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/alerttest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const alertRules = "../../../deploy/alerts.yml"

// recordedLife is a life whose metrics are recorded for the alert rules.
type recordedLife struct {
	*life
	recording *alerttest.Recording
}

// record starts a new recording. It scrapes all hosts now, and then every second while steps pass.
func (l *recordedLife) record() {
	l.recording = alerttest.New(l.t, alertRules)
	l.scrapeAll()
	l.afterStep = func() {
		if l.steps%int(time.Second/lifeStep) == 0 {
			l.scrapeAll()
		}
	}
}

func (l *recordedLife) scrapeAll() {
	for _, h := range l.hosts {
		l.recording.Add(h.cfg.Name, scrape(h.node()))
	}
}

// idle lets time pass without the applications and the oracle, and scrapes once a minute.
func (l *recordedLife) idle(d time.Duration) {
	for range d / time.Minute {
		time.Sleep(time.Minute)
		l.scrapeAll()
	}
}

// whileStopped restarts a host, and calls change while the host is down.
func (l *life) whileStopped(h *lifeHost, change func()) {
	h.terminate()
	h.awaitExit()
	change()
	h.start()
	l.await(h.cfg.Name+" serves", func() bool { return h.node() != nil })
}

// execute runs SQL in the primary's file of app, on tables that the oracle does not read.
func (l *life) execute(sql string) {
	db := l.connect(l.primary.path("app"), "rw")
	defer db.Close()
	l.await(sql, func() bool { _, err := db.Exec(sql); return err == nil })
}

// addReplicaWithBlob adds a read replica whose page 10 belongs to a blob, and is not in the WAL.
func (l *life) addReplicaWithBlob() *lifeHost {
	l.execute("CREATE TABLE blob AS SELECT randomblob(100000)")
	l.pass(3 * time.Second) // until the archive has the blob
	h := l.addHost(Config{Nonvoter: true})
	l.repair()
	l.pass(15 * time.Second) // so that Prometheus sees its counters at zero
	return h
}

// overwrite damages page 10 of a file. It uses a child process, because closing the file would release this one's locks.
func overwrite(t *testing.T, path string) {
	dbtest.Run(t, "dd", "if=/dev/zero", "of="+path, "bs=4096", "seek=9", "count=1", "conv=notrunc")
}

// keepWAL holds a read transaction on a host while the primary writes more than 1 GB, and for ten more minutes.
func (l *recordedLife) keepWAL(h *lifeHost) {
	var fs unix.Statfs_t
	if testenv.Must(l.t, unix.Statfs(l.dir, &fs)); fs.Bavail*uint64(fs.Bsize) < 4<<30 {
		l.t.Skip("needs 4 GiB in", l.dir)
	}
	l.readOnly = true
	l.execute("CREATE TABLE churn(id INTEGER PRIMARY KEY, v)")
	db := l.connect(h.path("app"), "ro")
	defer db.Close()
	reader, err := db.Begin()
	testenv.Must(l.t, err)
	defer reader.Rollback()
	testenv.Must(l.t, reader.QueryRow("SELECT count(*) FROM t").Scan(new(int)))
	for i := range 260 {
		l.execute(fmt.Sprintf("REPLACE INTO churn VALUES(1, printf('%%.*c', 4000000, char(%d)))", 'a'+i%26))
		l.pass(lifeStep)
	}
	l.idle(11 * time.Minute)
}

func longOnly(t *testing.T) {
	if !testenv.Long() {
		t.Skip("slow: LSNODE_LONG=1 runs it")
	}
}

// situations lists faults in a cluster with an archive, and the alerts that the nodes' metrics then fire. No other
// critical alert may fire. Package testcluster has a test of the same name for the application, which
// needs real processes.
var situations = map[string]struct {
	alerts    string
	hold      time.Duration             // how long the last scrape is repeated, for a rule's delay
	alone     bool                      // one host instead of three, which makes idle time cheaper
	long      bool                      // only in the long tier
	configure func(*testing.T, *Config) // runs in real time; may be nil
	cause     func(*recordedLife)
}{
	"followers that cannot reach each other": {alerts: "Problem OneMoreFailureStopsWriting", hold: 11 * time.Minute, cause: func(l *recordedLife) {
		l.cut(l.hosts[1:2], l.hosts[2:])
		l.cut(l.hosts[2:], l.hosts[1:2])
		l.pass(statusDelay)
	}},
	"a failover that loses commits": {alerts: "Down OneMoreFailureStopsWriting Failover Quarantine", hold: 11 * time.Minute, cause: func(l *recordedLife) {
		old := l.primary
		l.cut([]*lifeHost{old}, l.hosts[1:])
		l.use(l.databases[0], old)
		l.await("a new primary", func() bool { return l.primary != nil && l.primary != old })
		l.repair()
		l.awaitProblems(health.KindQuarantine)
		l.where(func(h *lifeHost) bool { return h != old && h != l.primary })[0].crash(false)
		l.awaitProblems(health.KindNode, health.KindQuarantine)
		l.pass(10 * time.Second)
	}},
	"no majority": {alerts: "NoPrimary Lag ArchiveUnknown", hold: 70 * time.Minute, cause: func(l *recordedLife) {
		l.hosts[0].crash(false)
		l.hosts[1].crash(false)
		l.awaitProblems(health.KindPrimary, health.KindNode, health.KindNode)
		l.pass(15 * time.Second)
	}},
	"all nodes down": {alerts: "AllDown", hold: 3 * time.Minute, cause: func(l *recordedLife) {
		for _, h := range l.hosts {
			h.crash(false)
		}
		l.pass(2 * time.Second)
	}},
	"four failovers": {alerts: "Unstable", hold: time.Minute, cause: func(l *recordedLife) {
		l.readOnly = true
		for range 4 {
			old := l.primary
			old.crash(false)
			l.await("a new primary", func() bool { return l.primary != nil && l.primary != old })
			old.start()
			l.pass(20 * time.Second)
		}
	}},
	"rejected keys": {alerts: "ArchiveFailing ArchiveBehind", hold: 6 * time.Minute, cause: func(l *recordedLife) {
		l.archive.Inject(store.Fault{Kind: store.KindPut, Err: store.ErrDenied})
		l.awaitProblems(health.KindArchive)
		l.checkStoppedBackupsReported()
		l.readOnly = true
		time.Sleep(5 * time.Minute)
		l.pass(2 * time.Second)
	}},
	"a forgotten pause": {alerts: "FailoverPaused", hold: time.Minute, alone: true, cause: func(l *recordedLife) {
		l.readOnly = true
		testenv.Must(l.t, l.primary.node().Pause(l.t.Context()))
		time.Sleep(59 * time.Minute)
		l.awaitProblems()
		time.Sleep(2 * time.Minute)
		l.awaitProblems(health.KindPause)
		l.pass(2 * time.Second)
	}},
	"a file that is not a database": {alerts: "DatabaseNotServed DatabaseError", hold: 6 * time.Minute, cause: func(l *recordedLife) {
		h := l.hosts[2]
		h.terminate()
		h.awaitExit()
		h.cfg.Databases = append(h.cfg.Databases, Database{Path: h.path("junk")})
		testenv.Must(l.t, os.WriteFile(h.path("junk"), bytes.Repeat([]byte("junk"), 4096), 0o600))
		h.start()
		l.repair()
		l.await("a switchover", l.background(func(ctx context.Context) { _ = l.hosts[0].node().Switchover(ctx, "n3") }))
		l.awaitProblems(health.KindDatabase)
		l.pass(2 * time.Second)
	}},
	"another cluster": {alerts: "TwoClusters", hold: 2 * time.Minute, cause: func(l *recordedLife) {
		l.hosts[2].crash(true)
		l.hosts[2].awaitExit()
		(&slipLife{randomLife: randomLife{life: l.life}}).runStranger(l.hosts[2])
		l.await("the other cluster is a problem", func() bool {
			return slices.ContainsFunc(l.problems(l.hosts[1]), func(f api.Finding) bool { return f.Kind == health.KindCluster })
		})
		l.pass(2 * time.Second)
	}},
	"a voter with a read-only key": {alerts: "ArchiveFailing", hold: 6 * time.Minute, cause: func(l *recordedLife) {
		l.hosts[2].terminate()
		l.hosts[2].readOnlyKey.Store(true)
		l.hosts[2].start()
		l.repair()
		l.await("a lasting problem", func() bool {
			found := l.problems(l.hosts[0])
			return len(found) == 1 && found[0].Kind == health.KindArchive && found[0].Node == "n3" && !found[0].Transient
		})
		l.pass(2 * time.Second)
	}},
	"different settings": {alerts: "SettingDiffers", hold: 16 * time.Minute, cause: func(l *recordedLife) {
		l.hosts[2].terminate()
		l.hosts[2].cfg.Archive += "-other"
		l.hosts[2].start()
		l.pass(10 * time.Second)
	}},
	"a missing flag": {alerts: "Problem", hold: 3 * time.Minute, cause: func(l *recordedLife) {
		withWorker := l.primary.cfg
		withWorker.ExecPrimary = "jobs"
		l.primary.node().settings.Publish(withWorker, "", "")
		l.pass(5 * time.Second)
		testenv.Must(l.t, l.switchOver(l.primary, "n2"))
		l.await("the missing flag is a problem", func() bool {
			return slices.ContainsFunc(l.problems(l.hosts[1]), func(f api.Finding) bool { return f.Code == api.CodeMissingFlag })
		})
		l.pass(2 * time.Second)
	}},
	"a cloned host": {alerts: "TwoPrimaries", alone: true, cause: func(l *recordedLife) {
		h := l.primary
		clone := &lifeHost{life: l.life, cfg: h.cfg, ip: "127.0.1.9", dir: filepath.Join(l.dir, "clone")}
		clone.disk = mountDisk(l.t, clone.dir)
		c := &clone.cfg
		c.Listen, c.HTTP = clone.ip+":7400", clone.ip+":7480"
		c.DataDir, c.DBDir = filepath.Join(clone.dir, "data"), filepath.Join(clone.dir, "db")
		c.Databases = []Database{{Path: clone.path("app")}}
		l.whileStopped(h, func() { dbtest.Run(l.t, "cp", "-a", h.dir, clone.dir) })
		l.cut([]*lifeHost{clone}, l.hosts) // The original would reject the clone.
		clone.start()                      // The oracle does not know this host, and would reject its lease.
		defer func() { clone.process.abort(false); <-clone.process.exit }()
		for range 3 {
			l.idle(time.Minute)
			l.recording.Add("clone", scrape(clone.node()))
		}
	}},
	"a guard that cannot start": {alerts: "NoGuard", hold: 6 * time.Minute, alone: true,
		configure: func(t *testing.T, c *Config) { c.Guard = []string{filepath.Join(t.TempDir(), "missing")} },
		cause: func(l *recordedLife) {
			l.await("an absent guard", func() bool { return l.primary.node().guard.status().State == api.GuardAbsent })
		}},
	"a nearly full disk": {alerts: "DiskAlmostFull", hold: 2 * time.Minute, cause: func(l *recordedLife) {
		h := l.hosts[2]
		l.whileStopped(h, func() { testenv.Tmpfs(l.t, h.cfg.DBDir, 64<<20) })
		l.repair() // a replica that does not fit would be a second problem
		testenv.Must(l.t, os.WriteFile(filepath.Join(h.cfg.DBDir, "ballast"), make([]byte, 61<<20), 0o600))
		l.awaitProblems(health.KindDisk)
		l.pass(2 * time.Second)
	}},
	"a read-only disk": {alerts: "DiskFailing", hold: time.Minute, cause: func(l *recordedLife) {
		h := l.hosts[2]
		l.whileStopped(h, func() {
			testenv.Must(l.t, unix.Mount("", testenv.Tmpfs(l.t, h.cfg.DBDir, 1<<30), "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
		})
		l.awaitProblems(health.KindDatabase, health.KindDisk)
		l.pass(2 * time.Second)
	}},
	"an overwritten page": {alerts: "Damage", hold: time.Minute, alone: true, cause: func(l *recordedLife) {
		l.recording.Tolerated = "LsnodeChecksumMismatch" // the repair may count the page too
		overwrite(l.t, l.addReplicaWithBlob().path("app"))
		n := l.primary.node()
		l.await("a verification", l.background(func(ctx context.Context) { _, _ = n.Verify(ctx, "app", true) })) // it reports the damage
		l.pass(2 * time.Second)
	}},
	"a page overwritten during a restart": {alerts: "ChecksumMismatch", hold: time.Minute, alone: true, cause: func(l *recordedLife) {
		l.recording.Tolerated = "LsnodeDamage" // a verification may find the page before its repair
		h := l.addReplicaWithBlob()
		l.whileStopped(h, func() { overwrite(l.t, h.path("app")) })
		l.repair()
		l.pass(2 * time.Second)
	}},
	"a full log": {alerts: "LogDroppedEarly", hold: time.Minute, alone: true, cause: func(l *recordedLife) {
		l.archive.Inject(store.Fault{Kind: store.KindPut, Err: store.ErrDenied})
		l.execute("CREATE TABLE blob(id INTEGER PRIMARY KEY, v)")
		for range l.base.LogBytes>>20 + 4 {
			l.execute("REPLACE INTO blob VALUES(1, randomblob(1 << 20))")
			l.pass(lifeStep)
		}
		l.pass(3 * time.Second)
	}},
	"a reader on the primary": {alerts: "WALGrows", alone: true, long: true, cause: func(l *recordedLife) { l.keepWAL(l.primary) }},
	"a reader on a replica":   {alerts: "WALGrows", alone: true, long: true, cause: func(l *recordedLife) { l.keepWAL(l.addReplicaWithBlob()) }},
	"a failing second destination": {alerts: "ArchivePlaceBehind", alone: true,
		configure: func(t *testing.T, c *Config) { c.ArchiveAlso = []string{"s3://bucket/second"} },
		cause: func(l *recordedLife) {
			l.second.Inject(store.Fault{Kind: store.KindPut, Err: store.ErrDenied})
			l.awaitProblems(health.KindArchive)
			l.idle(7 * time.Minute)
		}},
	"a failing sink": {alerts: "SinkStalled", alone: true,
		configure: func(t *testing.T, c *Config) {
			sink := httptest.NewServer(&testWebhook{status: 500})
			sink.Config.SetKeepAlivesEnabled(false) // virtual time stands still while a real connection is open
			t.Cleanup(sink.Close)
			c.Changes, c.ChangesTo = []string{"*"}, []string{"crm=" + sink.URL + "/#secret=whsec_" + strings.Repeat("abcd", 10)}
		},
		cause: func(l *recordedLife) {
			l.awaitProblems(health.KindSink)
			l.idle(7 * time.Minute)
		}},
	// The host is off for most of the time, because 16 idle days would take minutes.
	"backups that cannot be read": {alerts: "ArchiveUnproven ArchiveUntested", alone: true, long: true, cause: func(l *recordedLife) {
		l.readOnly = true
		l.idle(2 * time.Minute) // for the first check and test restore
		l.whileStopped(l.primary, func() {
			l.archive.Inject(store.Fault{Kind: store.KindList, Key: "app/*/*/", Err: store.ErrDenied}, store.Fault{Kind: store.KindList, Key: "app/", Err: store.ErrDenied})
			time.Sleep(16 * 24 * time.Hour)
		})
		l.record()
		l.idle(12 * time.Minute)
	}},
	"a key that cannot delete": {alerts: "ArchiveNotExpiring", hold: 23 * time.Hour, alone: true, long: true,
		configure: func(_ *testing.T, c *Config) {
			c.ArchivePolicy.Retention, c.ArchivePolicy.Snapshot = 10*time.Minute, time.Minute
		},
		cause: func(l *recordedLife) {
			l.archive.Inject(store.Fault{Kind: store.KindDelete, Err: store.ErrDenied})
			l.pass(2 * time.Second)
			l.idle(3 * time.Hour) // the alert must stay pending during the hourly retries
		}},
}

func TestAlertsFire(t *testing.T) {
	t.Parallel()
	tested := []string{"LsnodeApplicationDown", "LsnodeCertificateExpiring"} // in testcluster and its package frontends
	for name, s := range situations {
		alerts := strings.Fields("Lsnode" + strings.ReplaceAll(s.alerts, " ", " Lsnode"))
		tested = append(tested, alerts...)
		t.Run(name, func(t *testing.T) {
			if testenv.Extended(t, "runs promtool"); s.long {
				longOnly(t)
			}
			var cfg Config
			if s.configure != nil {
				s.configure(t, &cfg)
			}
			var l recordedLife
			virtualtest.Run(t, func(t *testing.T) {
				l.life = newLife(t, time.Millisecond)
				b := &l.base
				b.Guard, b.ArchiveAlso, b.ArchivePolicy, b.Changes, b.ChangesTo = cfg.Guard, cfg.ArchiveAlso, cfg.ArchivePolicy, cfg.Changes, cfg.ChangesTo
				l.second = store.NewMemory(nil)
				l.useArchive(false)
				l.addHost(Config{})
				if l.repair(); !s.alone {
					l.addHost(Config{})
					l.addHost(Config{})
					l.repair()
				}
				if cfg.ChangesTo == nil { // the sink fails from the start
					l.awaitProblems()
				}
				l.record()
				s.cause(&l)
			})
			if l.t.Skipped() {
				t.SkipNow()
			}
			if l.recording.CheckFires(t, s.hold, alerts...); t.Failed() {
				t.Logf("logs:\n%s", &l.log.text)
			}
		})
	}
	for _, alert := range alerttest.New(t, alertRules).Alerts() {
		if !slices.Contains(tested, alert) {
			t.Errorf("no situation fires %s", alert)
		}
	}
}
