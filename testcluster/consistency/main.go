// Command consistency checks the promises in docs/tested.md from outside. Clients use the SQL API, lsnode_exec(), the
// Go driver and the proxy on every host during faults, and package model judges their results with Porcupine.
//
//	go run -C testcluster/consistency . [-seed N] [-passes N] [-only FAULT/TOPOLOGY] [-scripts=false]
//
// A run has two parts, and starts a new cluster for each of their rounds:
//
//  1. Scripted faults (scripts.go) create the situations in which a weaker level loses a write or returns old data.
//     Workloads at those levels are controls. If a control passes, the suite could not detect that kind of bug, so the
//     run fails.
//  2. All promised workloads (workloads.go) run concurrently during the faults of package chaos. The seed determines
//     the faults and the clients' choices, but not their timing. The proxy has its defaults, except that followers serve
//     reads in about half of the rounds.
//
// The exit status is 1 if a promise is broken, if a workload never succeeds, or if over 1% of its histories stay
// undecided. A round that breaks a promise keeps its directory, with the nodes' logs, the faults (history.jsonl), the
// operations on the same clock (operations.jsonl), and an HTML timeline of each violation.
//
// The command requires root. LSNODE_BIN selects another lsnode binary. It is a separate module, so that lsnode does not
// depend on Porcupine.
//
// Each row is judged alone, so the order of commits to different rows is not checked. Killed hosts keep their page
// cache, so fsync is not tested either.
//
// # Controls
//
// To show that it can detect a violation, the suite also runs each weaker level under a scripted fault. These
// controls must fail:
//
//	Control                              Fault                                Result
//	"Lsnode-Commit: no", or the proxy    The primary is isolated.             A write is lost.
//	  with --proxy-sync=false
//	The Go driver, if its callback       The primary loses and regains its    A write is lost.
//	  discards the context                 role between a commit and its
//	                                       sync.
//	"Lsnode-Commit: majority"            All hosts are lost.                  The archive lacks a write.
//	A plain read                         The primary or a follower is         The read shows a lost write, or old
//	                                       isolated.                            data.
//	A session without a bookmark         A follower is isolated or lags.      The session sees older data than
//	                                                                            before.
//
// Each row is judged separately, in histories of at most 200 operations. A run fails if over 1% of a workload's
// histories stay undecided.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// These first arguments make the binary run as one of the suite's child processes.
const (
	applicationCommand = "serve-application"
	natsCommand        = "serve-nats"
)

// repository is the directory of lsnode's module.
const repository = "../.."

// scriptAttempts limits how often a script runs. On a busy machine, its operations can miss the fault.
const scriptAttempts = 3

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) == 5 && args[0] == applicationCommand:
		err = serveApplication(args[1], args[2], args[3], args[4])
	case len(args) == 2 && args[0] == natsCommand:
		err = chaos.ServeNATS(context.Background(), args[1])
	case os.Getenv(app.EnvName) != "":
		os.Exit(app.Main(args, os.Stdout, os.Stderr))
	default:
		err = run()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "consistency:", err)
		os.Exit(1)
	}
}

func run() error {
	var l load
	var o chaos.Options
	seed := flag.Uint64("seed", uint64(time.Now().UnixNano()), "seed of the faults and the clients' choices")
	scripted := flag.Bool("scripts", true, "run the scripted faults and the controls")
	passes := flag.Uint64("passes", 1, "how often to inject each random fault")
	only := flag.String("only", "", "random faults as FAULT/TOPOLOGY, each a comma-separated list, or empty for all")
	flag.Int64Var(&l.operations, "operations", 5000, "minimum number of successful operations per random fault")
	flag.DurationVar(&l.pause, "pause", 25*time.Millisecond, "mean pause of the busiest clients")
	flag.BoolVar(&o.Keep, "keep", false, "also keep the files of rounds that pass")
	flag.Parse()
	if flag.NArg() > 0 || *passes == 0 && !*scripted {
		flag.Usage()
		os.Exit(2)
	}
	var plans []chaos.RigPlan
	for pass := range *passes {
		more, err := chaos.RigPlans(*seed+pass, *only)
		if err != nil {
			return err
		}
		plans = append(plans, more...)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := prepare(ctx, &o, plans); err != nil {
		return err
	}
	defer os.Remove(o.Dir) // fails if a round has kept its files
	fmt.Printf("seed %d, files in %s\n", *seed, o.Dir)
	var errs []error
	for _, s := range scripts {
		if *scripted && ctx.Err() == nil {
			errs = append(errs, runScript(ctx, o, *seed, s))
		}
	}
	if len(plans) > 0 {
		errs = append(errs, runRandom(ctx, o, plans, l))
	}
	return errors.Join(append(errs, ctx.Err())...)
}

// prepare builds the binaries that the plans need, and creates the directory for the rounds.
func prepare(ctx context.Context, o *chaos.Options, plans []chaos.RigPlan) (err error) {
	if why := testcluster.NetworkMissing(); why != "" {
		return errors.New(why)
	}
	if o.Apps, err = app.Self(); err != nil {
		return err
	}
	o.NATS = []string{o.Apps.Path, natsCommand}
	if slices.ContainsFunc(plans, chaos.RigPlan.NeedsS3) {
		if o.S3, err = s3server.Build(ctx, repository); err != nil {
			return err
		}
	}
	if o.Binary, err = testcluster.Build(ctx, repository); err != nil {
		return err
	}
	o.Dir, err = os.MkdirTemp("", "lsnode-consistency-")
	return err
}

// runScript repeats a script until it is conclusive. A broken promise is never retried.
func runScript(ctx context.Context, o chaos.Options, seed uint64, s script) error {
	// The longest lease leaves an isolated primary the most time to respond.
	flags := append([]string{"--timing", "wan"}, s.flags...)
	for attempt := 1; ; attempt++ {
		fmt.Printf("script %q, attempt %d\n", s.name, attempt)
		result, err := runRound(ctx, o, chaos.RigPlan{Seed: seed, Topology: "three"}, flags, s.play)
		fmt.Print(result)
		final := err != nil || len(result.promised().Violations) > 0 || attempt == scriptAttempts
		if err = errors.Join(err, result.err()); err == nil {
			return nil
		}
		if final {
			return fmt.Errorf("script %q: %w", s.name, err)
		}
	}
}

// runRandom runs a round for each plan, and prints the totals.
func runRandom(ctx context.Context, o chaos.Options, plans []chaos.RigPlan, l load) error {
	var errs []error
	total, faults := verdicts{}, 0
	for i, p := range plans {
		if ctx.Err() != nil {
			break
		}
		var flags []string
		if p.Seed%2 == 1 {
			flags = localReads
		}
		fmt.Printf("round %d of %d: %s, flags %q\n", i+1, len(plans), p, flags)
		began := time.Now()
		result, err := runRound(ctx, o, p, flags, func(r *round, ctx context.Context) error {
			return r.playRandom(ctx, p, l)
		})
		if err != nil {
			fmt.Println("  error:", err)
			errs = append(errs, fmt.Errorf("round %d: %w", i+1, err))
			continue
		}
		fmt.Printf("  %s, %.0f s\n", counts(result.promised()), time.Since(began).Seconds())
		faults += len(p.Faults)
		for w, v := range result {
			total.add(w, v)
		}
	}
	fmt.Printf("%d random faults, %s\n%s", faults, counts(total.promised()), total)
	return errors.Join(append(errs, total.err())...)
}
