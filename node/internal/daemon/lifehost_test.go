package daemon

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/network"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// lifeHost is a simulated machine with a complete node and an application. The node has no guard, so the application
// dies with it, and starts only when the node has taken control of the file.
type lifeHost struct {
	life    *life
	ip, dir string
	cfg     Config
	id      string // the node's ID, once it has joined
	leaving bool   // the operator has started to remove it
	removed bool   // a primary no longer lists it
	// wasVoter means that it has restarted with --nonvoter, so it may be primary until it can hand over.
	wasVoter bool
	process  *lifeProcess
	disk     *lifeDisk

	readOnlyKey  atomic.Bool  // the archive denies its writes
	uploadRate   atomic.Int64 // limits each upload to the archive, in bytes per second, unless it is zero
	secondDenied atomic.Bool  // the second destination denies all its requests
	storeHangs   atomic.Bool  // its requests to the archive block whatever their context, as on a hung mount
	probeWrites  atomic.Int32 // its attempts to create the object of a write test as a follower

	lastIndex uint64 // of its Raft log, when the node last ran
	logCut    bool   // a power failure has shortened its log since the cluster was last healthy
}

// lifeProcess is one run of a node. It provides the node's network and archive.
type lifeProcess struct {
	*virtualtest.Process
	host     *lifeHost
	examiner *examiner // may be nil
	node     atomic.Pointer[Node]
	crashed  atomic.Bool
	stopping bool
	opened   map[string]bool // the databases that the application uses
	stop     context.CancelFunc
	exit     chan error
	err      error     // the result, once the node has exited
	disk     diskImage // the host's files at the crash
}

func (h *lifeHost) String() string { return h.cfg.Name }

func (h *lifeHost) path(db string) string { return filepath.Join(h.cfg.DBDir, db+".db") }

// node returns the host's node if it is serving.
func (h *lifeHost) node() *Node {
	if h.process == nil || h.process.crashed.Load() {
		return nil
	}
	return h.process.node.Load()
}

func (h *lifeHost) running() bool { return h.process != nil && !h.process.stopping }

func (h *lifeHost) promotable() bool { return !h.cfg.NoPromote && !h.cfg.Witness && !h.cfg.Nonvoter }

func (h *lifeHost) start() {
	h.awaitExit()
	h.life.note("start %s", h)
	p := &lifeProcess{Process: h.life.net.Start(h.ip), host: h, examiner: h.life.examiner, opened: map[string]bool{}, exit: make(chan error, 1)}
	ctx, stop := context.WithCancel(network.With(context.Background(), p))
	h.process, p.stop = p, stop
	h.disk.frozen.Store(false)
	cfg := h.cfg
	cfg.Logger = h.life.logger(p).With("host", cfg.Name)
	go func() { p.exit <- run(ctx, cfg, p.OpenStore, p.node.Store) }()
}

// Write logs a line, unless the node is unwinding after a crash. An invalid state transition fails the test.
func (p *lifeProcess) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("invalid transition")) {
		p.host.life.t.Errorf("%s", line)
	}
	if p.crashed.Load() {
		return len(line), nil
	}
	return p.host.life.log.Write(line)
}

// terminate starts a graceful shutdown.
func (h *lifeHost) terminate() {
	h.life.note("terminate %s", h)
	h.process.stopping = true
	h.process.stop()
}

// crash kills the node, and with powerOff silences its host. Goroutines cannot be killed, so the node is disconnected
// and stopped, and whatever it writes meanwhile is undone. Writes that it had not yet fsynced survive; losePower
// discards them.
func (h *lifeHost) crash(powerOff bool) {
	h.life.note("crash %s, power off: %v", h, powerOff)
	synctest.Wait()
	disk, err := readDisk(h.dir)
	testenv.Must(h.life.t, err)
	if n := h.node(); n != nil { // A crash can fall between two steps, so the oracle's records may be outdated.
		h.lastIndex = n.cluster.Raft.LastIndex()
		if h == h.life.primary {
			h.life.voters = n.cluster.Voters()
		}
	}
	h.process.disk = disk
	h.disk.frozen.Store(true)
	h.process.abort(powerOff)
}

func (p *lifeProcess) abort(powerOff bool) {
	p.crashed.Store(true)
	p.stopping = true
	if powerOff {
		p.PowerOff()
	}
	p.Kill()
	if n := p.node.Load(); n != nil {
		n.cluster.SetRemoved(errors.New("crashed")) // skips the attempts to hand over
		synctest.Wait()
	}
	p.stop()
}

func (h *lifeHost) awaitExit() {
	h.life.await("the exit of "+h.cfg.Name, func() bool { return h.process == nil })
}

// reap notices that the node has joined or exited.
func (h *lifeHost) reap() {
	if n := h.node(); n != nil {
		h.id, h.lastIndex = n.cluster.Self(), n.cluster.Raft.LastIndex()
	}
	p := h.process
	if p == nil || len(p.exit) == 0 {
		return
	}
	h.process = nil
	p.stop()
	p.Kill()
	if p.err = <-p.exit; p.disk != nil {
		testenv.Must(h.life.t, p.disk.restore(h.dir))
	} else if h.life.note("%s has exited: %v", h, p.err); !p.stopping && !h.leaving && h.id != "" {
		h.life.fail("%s exited by itself: %v", h, p.err)
	}
}

// diskImage holds the contents of files by path. A directory has no content.
type diskImage map[string][]byte

func readDisk(dir string) (diskImage, error) {
	image := diskImage{}
	return image, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if image[path] = nil; err == nil && !d.IsDir() {
			image[path], err = os.ReadFile(path)
		}
		return err
	})
}

// restore rewrites files in place, because a node recognizes its databases by their inodes.
func (image diskImage) restore(dir string) error {
	now, err := readDisk(dir)
	for path := range now {
		if _, existed := image[path]; !existed {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	for path, content := range image {
		if content != nil && (now[path] == nil || !bytes.Equal(content, now[path])) {
			err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600))
		}
	}
	return err
}

// storeIP is the archive's address, for partitions.
const storeIP = "127.0.2.1"

// OpenStore is the process's archiving.Stores.
func (p *lifeProcess) OpenStore(url string) (store.Store, error) {
	l := p.host.life
	if slices.Contains(l.base.ArchiveAlso, url) {
		return remoteStore{l.second, p, url}, nil
	}
	return remoteStore{l.archive, p, url}, nil
}

// remoteStore is the archive as one process reaches it.
type remoteStore struct {
	store.Store
	process *lifeProcess
	url     string
}

func (s remoteStore) URL() string { return s.url }

// request calls do between the trips of a request and its response, either of which can be lost.
func (s remoteStore) request(ctx context.Context, do func() error) error {
	h := s.process.host
	for h.storeHangs.Load() && backoff.Sleep(h.life.t.Context(), time.Second) {
	}
	if h.secondDenied.Load() && s.Store == h.life.second {
		return store.ErrDenied
	}
	travel := func(from, to string) error {
		if backoff.Sleep(ctx, 15*time.Millisecond) && !s.process.crashed.Load() && h.life.net.Reaches(from, to) {
			return nil
		}
		h.life.lostRequests.Add(1)
		defer h.life.lostRequests.Add(-1)
		backoff.Sleep(ctx, 5*time.Second)
		return errors.Join(os.ErrDeadlineExceeded, ctx.Err())
	}
	if err := travel(h.ip, storeIP); err != nil {
		return err
	}
	result := do()
	if err := travel(storeIP, h.ip); err != nil {
		return err
	}
	return result
}

func (s remoteStore) Put(ctx context.Context, key string, body store.Body, meta store.Meta) error {
	if n := s.process.node.Load(); n != nil && n.roles.Session() == nil && strings.HasPrefix(key, "lsnode-check-") {
		s.process.host.probeWrites.Add(1)
	}
	if s.process.host.readOnlyKey.Load() {
		return store.ErrDenied
	}
	if l := s.process.host.life; l.uploadTime > 0 && !backoff.Sleep(ctx, l.uploadTime) {
		return ctx.Err()
	}
	if rate := s.process.host.uploadRate.Load(); rate > 0 {
		for part, sent := make([]byte, rate/10), int64(0); sent+rate/10 < body.Size(); sent += rate / 10 {
			if _, err := body.ReadAt(part, sent); err != nil || !backoff.Sleep(ctx, time.Second/10) {
				return errors.Join(err, ctx.Err())
			}
		}
	}
	err := s.request(ctx, func() error {
		err := s.Store.Put(ctx, key, body, meta)
		if err == nil {
			s.process.examiner.recordUpload(key, false)
		}
		return err
	})
	if err == nil {
		s.process.examiner.recordUpload(key, true)
	}
	if h := s.process.host; errors.Is(err, context.Canceled) && !h.life.net.Reaches(h.ip, storeIP) {
		time.Sleep(h.life.abortTime)
	}
	return err
}

func (s remoteStore) Replace(ctx context.Context, key, old string, content []byte, meta store.Meta) (version string, err error) {
	err = s.request(ctx, func() error { version, err = s.Store.Replace(ctx, key, old, content, meta); return err })
	return version, err
}

func (s remoteStore) Get(ctx context.Context, key string, offset, length int64) (r io.ReadCloser, o store.Object, err error) {
	err = s.request(ctx, func() error { r, o, err = s.Store.Get(ctx, key, offset, length); return err })
	return r, o, err
}

func (s remoteStore) Stat(ctx context.Context, key string) (o store.Object, err error) {
	err = s.request(ctx, func() error { o, err = s.Store.Stat(ctx, key); return err })
	return o, err
}

func (s remoteStore) Delete(ctx context.Context, keys ...string) error {
	return s.request(ctx, func() error { return s.Store.Delete(ctx, keys...) })
}

func (s remoteStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		if err := s.request(ctx, func() error { return nil }); err != nil {
			yield(store.Object{}, err)
			return
		}
		s.Store.List(ctx, prefix, after, delimited)(yield)
	}
}
