package verify

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

const (
	// minAuditPause is the minimum pause between two of Audit's passes over all databases.
	minAuditPause = time.Second
	// auditSettle is how long a node gets to open its databases. A pass that ends sooner may have missed some.
	auditSettle = 10 * time.Second
	// overdueRest is how many times longer an overdue pass rests than it reads.
	overdueRest = 9
)

// Audit repeatedly checks all databases on disk and repairs any damage, until ctx is done. One round takes
// about the configured audit interval, and includes the structure checks that are due.
func (v *Verifier) Audit(ctx context.Context) error {
	scheduleAudits(ctx, filepath.Join(v.Config.DataDir, "audited"), v.Config.AuditInterval, v.auditPass)
	return nil
}

// scheduleAudits calls pass once per interval, and stores the end of the last one in the file at path. A node that
// restarts more often would never finish a pass, so its first pass is told when it is overdue.
func scheduleAudits(ctx context.Context, path string, interval time.Duration, pass func(ctx context.Context, overdue bool)) {
	// A lost write only moves the next overdue pass.
	record := func() { _ = os.WriteFile(path, time.Now().AppendFormat(nil, time.RFC3339), 0o600) }
	text, _ := os.ReadFile(path)
	last, err := time.Parse(time.RFC3339, string(text))
	if err != nil {
		record()
	}
	settled := time.Now().Add(min(interval, auditSettle))
	overdue := err == nil && time.Since(last).Abs() > interval
	if overdue {
		backoff.Sleep(ctx, time.Until(settled))
	}
	for ; ctx.Err() == nil; overdue = false {
		began := time.Now()
		if pass(ctx, overdue); ctx.Err() == nil && !time.Now().Before(settled) {
			record()
		}
		backoff.Sleep(ctx, max(minAuditPause, interval-time.Since(began)))
	}
}

// auditPass checks every database once. It sleeps after each chunk, which spreads the pass over the audit interval
// unless it is overdue.
func (v *Verifier) auditPass(ctx context.Context, overdue bool) {
	var bytes, chunks int64
	all := v.Databases.All()
	for _, d := range all {
		if info, err := os.Stat(d.Path); err == nil {
			bytes, chunks = bytes+info.Size(), chunks+info.Size()/dbfile.ExamineBytes+1
		}
	}
	var share time.Duration
	if bytes > dbfile.ExamineBytes {
		share = v.Config.AuditInterval / time.Duration(chunks)
	}
	throttle := func(ctx context.Context, took time.Duration) {
		if overdue {
			backoff.Sleep(ctx, min(share, overdueRest*took))
		} else {
			backoff.Sleep(ctx, share)
		}
	}
	for _, d := range all {
		found, _, err := v.Check(ctx, d, throttle)
		if err == nil && found.Count() == 0 {
			err = v.auditStructure(ctx, d)
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, dbfile.ErrAbsent) {
			v.Shared.Logger.Debug("audit", "database", d.Name, "error", err)
		}
	}
}
