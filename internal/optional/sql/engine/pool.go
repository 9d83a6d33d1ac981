package engine

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// fileID identifies a file. It is zero if stat fails, as it does for a missing file.
type fileID struct{ device, inode uint64 }

// fileIDs identifies a database file and the two files that SQLite keeps beside it.
type fileIDs struct{ db, wal, shm fileID }

func statFiles(path string) fileIDs {
	stat := func(path string) fileID {
		var st unix.Stat_t
		if unix.Stat(path, &st) != nil {
			return fileID{}
		}
		return fileID{device: uint64(st.Dev), inode: st.Ino}
	}
	return fileIDs{db: stat(path), wal: stat(path + "-wal"), shm: stat(path + "-shm")}
}

// pool keeps SQLite connections open between requests, because opening one parses the whole schema. An idle
// connection has no transaction, so it blocks neither writers nor checkpoints. It is closed after
// maxIdleTime, and is not reused if the database's files have been replaced.
//
// A pool is safe for concurrent use.
type pool struct {
	memory   atomic.Int64                // SQLite's heap limit; zero if there is none
	observed atomic.Pointer[observation] // the cached result of observe, or nil

	mu       sync.Mutex
	idle     []*conn            // least recently used first
	open     map[*conn]struct{} // every connection, idle or not
	sweeping bool               // a call to sweep is scheduled
}

// setMemory sets SQLite's heap limit, which applies to the whole process.
func (p *pool) setMemory(bytes int64) {
	if p.memory.Load() != bytes {
		setHeapLimit(bytes)
		p.memory.Store(bytes)
	}
}

// An observation caches the result of calling stat on a database's files.
//
// Requests are numbered in order of arrival, and requests that arrive together share a number. The arrival
// field is the number of the request that called stat. Requests with that number or a lower one had arrived
// before the call, so they can reuse its result.
type observation struct {
	path    string
	files   fileIDs
	arrival uint64
}

// The observe method returns the device and inode numbers of a database file and its -wal and -shm files. It
// caches them, because calling stat costs almost as much as a small query.
//
// The last argument numbers the calling request in order of arrival. A cached result is reused only if it was
// obtained for an equal or higher number, and thus after this request arrived. Zero bypasses the cache.
func (p *pool) observe(path string, arrival uint64) fileIDs {
	if o := p.observed.Load(); o != nil && arrival != 0 && o.arrival >= arrival && o.path == path {
		return o.files
	}
	o := &observation{path: path, files: statFiles(path), arrival: arrival}
	// Do not cache the stat results if the -shm file is missing. The first connection is about to create that
	// file, so the results would be out of date immediately.
	if o.files.shm != (fileID{}) {
		p.observed.Store(o)
	}
	return o.files
}

// The get method returns a read-only or writable connection to the database at path. It reuses an idle
// connection if possible, but first checks that the database's files have not been replaced. Unless tempOpen is
// set, the connection's temp database has never been opened.
//
// The last argument numbers the client's SQL request in order of arrival, or is zero if unknown. Requests that
// one socket read delivered get the same number, so they can share one check.
func (p *pool) get(path string, write, tempOpen bool, arrival uint64) (*conn, error) {
	files := p.observe(path, arrival)
	p.mu.Lock()
	for i, c := range slices.Backward(p.idle) {
		if c.path == path && c.files == files && c.readonly != write && (tempOpen || !c.tempOpen()) {
			p.idle = slices.Delete(p.idle, i, i+1)
			p.mu.Unlock()
			return c, nil
		}
	}
	p.mu.Unlock()
	p.closeIdle(func(c *conn) bool { return c.path == path && c.files != files })
	if p.sharesOldIndex(files) {
		return nil, &sqliteError{code: codeCantOpen,
			message: fmt.Sprintf("%s-shm was replaced or removed while other requests were using it; retry", path)}
	}
	c, err := open(path, write)
	if err != nil {
		return nil, err
	}
	c.files = files
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open == nil {
		p.open = map[*conn]struct{}{}
	}
	p.open[c] = struct{}{}
	return c, nil
}

// sharesOldIndex reports whether an open connection to the database still uses an outdated -shm file. SQLite
// shares that file's mapping within a process, so a new connection would get it too.
func (p *pool) sharesOldIndex(files fileIDs) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for c := range p.open {
		if c.files.db == files.db && c.files.shm != files.shm && c.files.shm != (fileID{}) {
			return true
		}
	}
	return false
}

// put returns a connection to the pool and rolls back its transaction, if any. A connection that cannot be
// reused, such as one with temporary tables, is closed instead.
//
// When the pool is full or SQLite is short of memory, adding a connection closes the one that has been idle
// longest.
func (p *pool) put(c *conn) {
	// Do not reuse a connection on which case_sensitive_like was set. That pragma replaces SQLite's like
	// function, and turning it off does not restore the original.
	_, replacedLike := c.settings[caseSensitiveLike]
	reusable := !replacedLike && !c.hasTemp() && !c.fenced() && (c.autocommit() || c.exec("ROLLBACK") == nil)
	limit := p.memory.Load()
	short := limit > 0 && heapUsed() > limit/4
	if short {
		c.releaseMemory()
		short = heapUsed() > limit/2
	}
	var victim *conn
	p.mu.Lock()
	if reusable && !c.discard.Load() {
		c.idleSince = time.Now()
		p.idle = append(p.idle, c)
		if short || len(p.idle) > maxIdle {
			victim = p.idle[0]
			p.idle = slices.Delete(p.idle, 0, 1)
		}
		p.scheduleSweepLocked()
	} else {
		victim = c
	}
	p.mu.Unlock()
	if victim != nil {
		p.close(victim)
	}
}

func (p *pool) close(c *conn) {
	c.close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.open, c)
}

// closeIdle closes the idle connections that match.
func (p *pool) closeIdle(match func(*conn) bool) {
	var victims []*conn
	p.mu.Lock()
	p.idle = slices.DeleteFunc(p.idle, func(c *conn) bool {
		if !match(c) {
			return false
		}
		victims = append(victims, c)
		return true
	})
	p.mu.Unlock()
	for _, c := range victims {
		p.close(c)
	}
}

// forget closes the idle connections to path, or to every file if path is empty. Connections that are in use
// are closed when they are put back.
func (p *pool) forget(path string) {
	p.mu.Lock()
	for c := range p.open {
		if path == "" || c.path == path {
			c.discard.Store(true)
		}
	}
	p.mu.Unlock()
	p.closeIdle(func(c *conn) bool { return c.discard.Load() })
}

func (p *pool) scheduleSweepLocked() {
	if !p.sweeping && len(p.idle) > 0 {
		p.sweeping = true
		time.AfterFunc(time.Until(p.idle[0].idleSince.Add(maxIdleTime)), p.sweep)
	}
}

// sweep closes the connections that have been idle for maxIdleTime.
func (p *pool) sweep() {
	p.closeIdle(func(c *conn) bool { return time.Since(c.idleSince) >= maxIdleTime })
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sweeping = false
	p.scheduleSweepLocked()
}
