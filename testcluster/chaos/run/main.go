// Command run executes chaos runs and prints a summary. See package chaos.
//
//	go run ./testcluster/chaos/run [-seed N] [-runs N] [-only WORKLOAD/FAULT/TOPOLOGY] [-seconds N] [-dir DIR] [-check DIR]
//
// It exits with status 1 if any run finds a violation. Executing runs requires root, because they create
// network namespaces and small disks.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// serveNATS, passed as the first command-line argument, makes this program run as a NATS server.
const serveNATS = "serve-nats"

func main() {
	if os.Getenv(app.EnvName) != "" {
		os.Exit(app.Main(os.Args[1:], os.Stdout, os.Stderr))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	if len(os.Args) == 3 && os.Args[1] == serveNATS {
		err = chaos.ServeNATS(ctx, os.Args[2])
	} else {
		err = run(ctx)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "chaos:", err)
		stop()
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	seed := flag.Uint64("seed", uint64(time.Now().UnixNano()), "seed of all that is random")
	runs := flag.Int("runs", 0, "how many; 0: each combination once")
	only := flag.String("only", "", "WORKLOAD/FAULT/TOPOLOGY, each a comma-separated list, or empty for all")
	seconds := flag.Float64("seconds", 6, "how long faults are made in one run")
	dir := flag.String("dir", "", "where files and histories go; default a new directory")
	keep := flag.Bool("keep", false, "keep all files of all runs")
	divisor := flag.Int("divisor", 1, "divide the applications' rates by this, and let reads stall longer; for a busy machine")
	check := flag.String("check", "", "make no run: check all histories below this directory again")
	flag.Parse()
	if *check != "" {
		return recheck(*check)
	}
	plans, err := chaos.Plans(*seed, *runs, *only)
	if err != nil {
		return err
	}
	o := chaos.Options{Dir: *dir, Span: time.Duration(*seconds * float64(time.Second)), Keep: *keep, RateDivisor: *divisor}
	if err := prepare(ctx, &o, plans); err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "seed %d: %d runs in %s\n", *seed, len(plans), o.Dir)
	began := time.Now()
	var results []chaos.Result
	for i, p := range plans {
		if ctx.Err() != nil {
			break
		}
		r, err := chaos.Run(ctx, o, p)
		if ctx.Err() != nil {
			break // discard the result of an interrupted run
		}
		if err != nil {
			return err
		}
		results = append(results, r)
		fmt.Fprintf(os.Stderr, "%d of %d: %s, seed %d: %d problems, %d commits, %d lost, %.1f s\n",
			i+1, len(plans), p, p.Seed, len(r.Problems), r.Figures.Commits, r.Figures.Lost, r.Took.Seconds())
		for _, problem := range r.Problems {
			fmt.Fprintf(os.Stderr, "  %s\n", problem)
		}
	}
	return report(o.Dir, chaos.Summarise(*seed, time.Since(began), results))
}

// prepare creates the output directory and builds the binaries that the plans need.
func prepare(ctx context.Context, o *chaos.Options, plans []chaos.Plan) (err error) {
	if why := testcluster.NetworkMissing(); why != "" {
		return fmt.Errorf("make chaos runs: %s", why)
	}
	if o.Dir == "" {
		o.Dir, err = os.MkdirTemp("", "lsnode-chaos-")
	} else if o.Dir, err = filepath.Abs(o.Dir); err == nil {
		err = os.MkdirAll(o.Dir, 0o755)
	}
	if err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	if o.Apps, err = app.Self(); err != nil {
		return err
	}
	o.NATS = []string{o.Apps.Path, serveNATS}
	if chaos.NeedsS3(plans) {
		if o.S3, err = s3server.Build(ctx, "."); err != nil {
			return err
		}
	}
	o.Binary, err = testcluster.Build(ctx, ".")
	return err
}

// report prints the summary and writes it to summary.json in dir. It returns an error if any run failed.
func report(dir string, s chaos.Summary) error {
	if err := s.Print(os.Stdout); err != nil {
		return err
	}
	text, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return fmt.Errorf("write summary: %w", err)
	}
	if err := os.WriteFile(filepath.Join(dir, "summary.json"), append(text, '\n'), 0o644); err != nil {
		return fmt.Errorf("write summary: %w", err)
	}
	if n := s.Failed(); n > 0 {
		return fmt.Errorf("something did not hold in %d of %d runs; their files are in %s", n, len(s.Results), dir)
	}
	return nil
}

// recheck checks the histories that earlier runs saved in dir.
func recheck(dir string) error {
	results, err := chaos.CheckAll(dir)
	if err != nil {
		return err
	}
	return report(dir, chaos.Summarise(0, 0, results))
}
