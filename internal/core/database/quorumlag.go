package database

import (
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

const (
	// StuckAfter is how long a quorum must have lacked a commit before its database counts as stuck.
	StuckAfter = 10 * time.Second
	// maxLagSamples limits the samples of one database. They span well over the minute for which the proxy holds a write.
	maxLagSamples = 128
)

// lagSample is the last commit that a database had in one second.
type lagSample struct {
	txid walstream.TXID
	at   time.Time
}

// lagRecord is the state of a database of which a quorum lacks commits.
type lagRecord struct {
	samples []lagSample    // oldest first, and never empty
	logged  walstream.TXID // the last commit that is known to be durable in the primary's log
	movedAt time.Time
	refusal error
}

// Lag describes the oldest commit of a database that a quorum lacks.
type Lag struct {
	Database string
	TXID     walstream.TXID
	Since    time.Time
	// Logged is set once the commit is durable in the primary's log.
	Logged bool
	// MovedAt is when the commit was logged, or when its predecessor reached a quorum, whichever is later.
	MovedAt time.Time
	// Refusal is the log's error if it has refused the database's last commit.
	Refusal error
}

func (r *lagRecord) describe(name string) Lag {
	oldest := r.samples[0]
	return Lag{Database: name, TXID: oldest.txid, Since: oldest.at, Logged: r.logged >= oldest.txid, MovedAt: r.movedAt,
		Refusal: r.refusal}
}

// QuorumLag tracks for how long a quorum has lacked commits of each database. It keeps only samples, so it may
// underestimate that time. The zero value is ready to use. It is safe for concurrent use.
type QuorumLag struct {
	mu      sync.Mutex
	lacking map[string]*lagRecord
}

// add records a new commit.
func (l *QuorumLag) add(name string, txid walstream.TXID, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.lacking[name]
	if r == nil {
		if l.lacking == nil {
			l.lacking = map[string]*lagRecord{}
		}
		r = &lagRecord{movedAt: now}
		l.lacking[name] = r
	}
	if n := len(r.samples); n > 0 && r.samples[n-1].at.Unix() == now.Unix() {
		r.samples = r.samples[:n-1]
	} else if n == maxLagSamples {
		r.samples = slices.Delete(r.samples, 1, 2)
	}
	r.samples = append(r.samples, lagSample{txid, now})
}

// noteAppend records the result of an attempt to log a database's last commit.
func (l *QuorumLag) noteAppend(name string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.lacking[name]; r != nil {
		r.refusal = err
	}
}

// NoteLogged records the positions that are durable in the primary's log. A follower cannot start to receive a commit much
// earlier, so the time until then is no sign of a stall.
func (l *QuorumLag) NoteLogged(durable map[string]walstream.Position, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, r := range l.lacking {
		txid := durable[name].TXID
		if r.logged < min(txid, r.samples[0].txid) {
			r.movedAt = now
		}
		r.logged = txid
	}
}

// Advance records the highest TXID of each database that is durable on a quorum. A database that is not listed and
// gets no more commits has been deleted, and is forgotten.
func (l *QuorumLag) Advance(durable map[string]walstream.TXID, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, r := range l.lacking {
		txid, listed := durable[name]
		if r.samples[0].txid <= txid {
			r.movedAt = now
		}
		r.samples = slices.DeleteFunc(r.samples, func(s lagSample) bool { return s.txid <= txid })
		if len(r.samples) == 0 || !listed && now.Sub(r.samples[len(r.samples)-1].at) > StuckAfter {
			delete(l.lacking, name)
		}
	}
	if len(l.lacking) == 0 { // Iterating over a map takes as long as it did at its largest size.
		l.lacking = nil
	}
}

// Of returns a database's lag, or false if a quorum has all of its commits.
func (l *QuorumLag) Of(name string) (Lag, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := l.lacking[name]; r != nil {
		return r.describe(name), true
	}
	return Lag{}, false
}

// Select returns the lags that meet a condition, which must not block.
func (l *QuorumLag) Select(meets func(Lag) bool) (lags []Lag) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for name, r := range l.lacking {
		if lag := r.describe(name); meets(lag) {
			lags = append(lags, lag)
		}
	}
	return lags
}

// Stuck reports whether a quorum still lacks a commit that the database had more than [StuckAfter] before the given time.
func (l *QuorumLag) Stuck(name string, at time.Time) bool {
	lag, lacks := l.Of(name)
	return lacks && at.Sub(lag.Since) > StuckAfter
}
