package main

import (
	"context"
	"fmt"
	"strconv"
	"time"
)

const (
	idleTenants  = 20
	idleTenantMB = 100
	// idleTerm is long enough for the checkpoints of idle databases, which follow each change of primary.
	idleTerm = 6 * time.Second
)

// tenantReads checks that the bytes which a switchover reads do not grow with the size of idle tenants.
func (b *bench) tenantReads(ctx context.Context) error {
	large := max(10, min(idleTenantMB, b.SizeMB))
	sizes := []int64{large / 10, large}
	var reads [2][]float64
	for i, mb := range sizes {
		var err error
		if reads[i], err = b.switchoverReads(ctx, mb); err != nil {
			return err
		}
		b.add(medianFigure(fmt.Sprintf("read per switchover, %d idle tenants of %d MB", idleTenants, mb), "MB", reads[i]))
	}
	b.add(ratioFigure(fmt.Sprintf("read per switchover, tenants of %d ÷ %d MB", sizes[1], sizes[0]), reads[1], reads[0],
		atMost("ratio", 1.1)))
	return nil
}

// switchoverReads returns the megabytes that all nodes and guards read for each switchover, and in the idle term after
// it. The first switchover demotes the node that adopted the tenants, and each round adds another.
func (b *bench) switchoverReads(ctx context.Context, mb int64) (reads []float64, err error) {
	s, err := b.startSite(ctx, idleTenants, mb*mega)
	if err != nil {
		return nil, err
	}
	defer s.close()
	ctx, cancel := context.WithTimeout(ctx, 30*time.Minute)
	defer cancel()
	primary, epoch, err := s.awaitServed(ctx, 0)
	if err != nil {
		return nil, err
	}
	pause(ctx, idleTerm)
	for i := range 1 + b.Rounds {
		before, err := bytesRead(s.processes())
		if err != nil {
			return nil, err
		}
		if _, err := primary.Run(ctx, "switchover"); err != nil {
			return nil, err
		}
		pause(ctx, idleTerm)
		if primary, epoch, err = s.awaitServed(ctx, epoch); err != nil {
			return nil, err
		}
		after, err := bytesRead(s.processes())
		if err != nil {
			return nil, err
		}
		reads = append(reads, (after-before)/mega)
		logf("%s: tenants of %d MB, switchover %d: %.2f MB read, epoch %d", b.part, mb, i+1, reads[i], epoch)
	}
	return reads, nil
}

// bytesRead returns how much the processes have read from files and sockets, including from the page cache.
func bytesRead(pids []int) (total float64, err error) {
	for _, pid := range pids {
		n, err := strconv.ParseFloat(field(fmt.Sprintf("/proc/%d/io", pid), "rchar"), 64)
		if err != nil {
			return 0, fmt.Errorf("count the bytes that process %d has read: %w", pid, err)
		}
		total += n
	}
	return total, nil
}
