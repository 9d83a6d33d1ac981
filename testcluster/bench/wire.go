package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/lsnode/lsnode/testcluster/app"
)

// wire measures the lowest replication lag that this machine allows. It moves one page from one file to another
// with two inotify notifications and one TCP connection, and does no other work.
func (b *bench) wire(ctx context.Context, rates ...int) error {
	samples := make([][]int64, len(rates))
	medians := make([][]float64, len(rates))
	err := b.rounds(len(rates), func(_, i int) error {
		got, err := b.wireOnce(ctx, rates[i])
		samples[i] = append(samples[i], got...)
		medians[i] = append(medians[i], percentiles(got, time.Millisecond)["p50"])
		return err
	})
	for i, rate := range rates {
		b.add(figure{
			Name: fmt.Sprintf("the wire alone at %d pages/s: file, notification, TCP, file, notification", rate), Unit: "ms",
			Rounds: medians[i], Values: percentiles(samples[i], time.Millisecond), Count: len(samples[i]),
		})
	}
	return err
}

func (b *bench) wireOnce(ctx context.Context, rate int) ([]int64, error) {
	addresses, err := freeAddresses(1)
	if err != nil {
		return nil, err
	}
	from, to := b.partPath("wire-from"), b.partPath("wire-to")
	for _, path := range []string{from, to} {
		if err := os.WriteFile(path, make([]byte, 4096), 0o644); err != nil {
			return nil, fmt.Errorf("measure the wire: %w", err)
		}
	}
	var watch *app.Child
	for _, args := range [][]string{
		{"land", "--db", to, "--listen", addresses[0]}, {"carry", "--db", from, "--url", addresses[0]},
		{"spot", "--db", to, "--every", "10ms"},
	} {
		child, err := b.apps.Start(args[0], args[1:]...)
		if err != nil {
			return nil, err
		}
		defer child.Kill()
		if err := waitReport(ctx, child, func(r app.Report) bool { return r.Count > 0 }); err != nil {
			return nil, err
		}
		watch = child
	}
	done, err := b.runApp("mark", "--db", from, "--rate", fmt.Sprint(rate), "--for", b.Time.String())
	if err != nil {
		return nil, err
	}
	return collectLags(ctx, watch, done)
}
