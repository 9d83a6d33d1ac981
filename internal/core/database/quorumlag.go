package database

import (
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// maxLagSamples limits the samples of one database. They span well over [RetryWindow].
const maxLagSamples = 32

// lagSample is the last commit that a database had in one second.
type lagSample struct {
	txid walstream.TXID
	at   time.Time
}

// QuorumLag tracks for how long a quorum has lacked commits of each database. It keeps only samples, so it may
// underestimate that time. The zero value is ready to use. It is safe for concurrent use.
type QuorumLag struct {
	mu      sync.Mutex
	lacking map[string][]lagSample // oldest first, and never empty
}

// add records a new commit.
func (l *QuorumLag) add(name string, txid walstream.TXID, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lacking == nil {
		l.lacking = map[string][]lagSample{}
	}
	samples := l.lacking[name]
	if n := len(samples); n > 0 && samples[n-1].at.Unix() == now.Unix() {
		samples = samples[:n-1]
	} else if n == maxLagSamples {
		samples = slices.Delete(samples, 1, 2)
	}
	l.lacking[name] = append(samples, lagSample{txid, now})
}

// Advance records the highest TXID of each database that is durable on a quorum. A database that is not listed and
// gets no more commits has been deleted, and is forgotten.
func (l *QuorumLag) Advance(durable map[string]walstream.TXID, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, samples := range l.lacking {
		txid, listed := durable[name]
		samples = slices.DeleteFunc(samples, func(s lagSample) bool { return s.txid <= txid })
		if len(samples) == 0 || !listed && now.Sub(samples[len(samples)-1].at) > RetryWindow {
			delete(l.lacking, name)
		} else {
			l.lacking[name] = samples
		}
	}
}

// Stuck reports whether a quorum still lacks a commit that the database had more than [RetryWindow] before the given time.
func (l *QuorumLag) Stuck(name string, at time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	samples := l.lacking[name]
	return len(samples) > 0 && at.Sub(samples[0].at) > RetryWindow
}
