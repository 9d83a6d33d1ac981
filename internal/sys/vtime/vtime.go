// Package vtime lets a node run in the virtual time of [testing/synctest].
//
// Virtual time advances only while every goroutine of a test waits for a channel, a timer, a [sync.Cond] or a
// [sync.WaitGroup]. Code that reads a kernel clock or waits in a system call must therefore check [Active], and a lock
// that is held while time passes must be a [Mutex]. Outside tests, neither changes any behavior.
package vtime

import (
	"context"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"
)

// InBubble reports whether the calling goroutine runs in virtual time. Only the init function of package
// virtualtest sets it.
var InBubble func() bool

// Active reports whether the calling goroutine runs in virtual time.
func Active() bool { return InBubble != nil && InBubble() }

// Uptime stands in for the kernel's monotonic clocks while [Active] is true.
func Uptime() time.Duration { return time.Duration(time.Now().UnixNano()) }

// OnReadable is conn.Read: it calls read whenever the descriptor may be readable, until read returns true or the
// descriptor is closed. In virtual time it polls.
func OnReadable(conn syscall.RawConn, read func(fd uintptr) (done bool)) error {
	if !Active() {
		return conn.Read(read)
	}
	for done := false; ; time.Sleep(25 * time.Millisecond) {
		if err := conn.Control(func(fd uintptr) { done = read(fd) }); err != nil || done {
			return err
		}
	}
}

// Mutex is a [sync.RWMutex] that may be held across a request or a sleep. Waiting for it does not stop virtual time.
// All its users must run in real time, or all in the same test's virtual time.
type Mutex struct {
	real    sync.RWMutex
	once    sync.Once
	virtual *semaphore.Weighted
}

// exclusive is the weight of a writer. A reader weighs 1.
const exclusive = 1 << 30

func (m *Mutex) semaphore() *semaphore.Weighted {
	m.once.Do(func() { m.virtual = semaphore.NewWeighted(exclusive) })
	return m.virtual
}

// Lock locks m for writing.
func (m *Mutex) Lock() { m.acquire(exclusive, m.real.Lock) }

// RLock locks m for reading.
func (m *Mutex) RLock() { m.acquire(1, m.real.RLock) }

// TryLock locks m for writing if that needs no wait.
func (m *Mutex) TryLock() bool { return m.try(exclusive, m.real.TryLock) }

// TryRLock locks m for reading if that needs no wait.
func (m *Mutex) TryRLock() bool { return m.try(1, m.real.TryRLock) }

// Unlock undoes Lock.
func (m *Mutex) Unlock() { m.release(exclusive, m.real.Unlock) }

// RUnlock undoes RLock.
func (m *Mutex) RUnlock() { m.release(1, m.real.RUnlock) }

func (m *Mutex) acquire(weight int64, inRealTime func()) {
	if Active() {
		_ = m.semaphore().Acquire(context.Background(), weight) // fails only if the context is done
	} else {
		inRealTime()
	}
}

func (m *Mutex) try(weight int64, inRealTime func() bool) bool {
	if Active() {
		return m.semaphore().TryAcquire(weight)
	}
	return inRealTime()
}

func (m *Mutex) release(weight int64, inRealTime func()) {
	if Active() {
		m.semaphore().Release(weight)
	} else {
		inRealTime()
	}
}
