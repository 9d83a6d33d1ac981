package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := dispatch(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// dispatch runs a test application if this process was launched as one, and otherwise runs the benchmark.
func dispatch(ctx context.Context) error {
	if os.Getenv(app.EnvName) != "" {
		os.Exit(app.Main(os.Args[1:], os.Stdout, os.Stderr))
	}
	s, err := parseSettings(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return nil
	}
	if err != nil {
		return err
	}
	return run(ctx, s)
}

// settings holds the command-line flags.
type settings struct {
	Parts  string `json:"parts"`
	Rounds int    `json:"rounds"`
	// Runs is the number of failovers measured for each kind of failure. The "many" benchmark uses at most
	// five.
	Runs      int           `json:"runs"`
	Handovers int           `json:"handovers"` // number of switchovers in the "switchover" benchmark
	Time      time.Duration `json:"time"`      // duration of one measurement; some benchmarks scale it
	// Span is the duration of each measurement that counts S3 requests. It also limits the sustained commit rate's.
	Span       time.Duration `json:"span"`
	SizeMB     int64         `json:"size_mb"`   // size of a large database, in MB
	Databases  int           `json:"databases"` // maximum number of databases
	Followers  int           `json:"followers"` // maximum number of followers
	Quota      float64       `json:"quota"`     // cores per node in the "tenant-quota" benchmark
	Tenants    int           `json:"tenants"`   // this and the next two are the sizes of the "tenants" benchmark
	Signups    int           `json:"signups"`
	Failures   int           `json:"failures"`
	AppStart   time.Duration `json:"app_start"` // start time of the application in "application" and "deploy"
	Starts     int           `json:"starts"`    // number of starts in the "cold-start" benchmark
	Quick      bool          `json:"quick"`
	Long       bool          `json:"long"`
	Args       string        `json:"args,omitempty"`    // extra flags for every lsnode
	WAN        string        `json:"wan"`               // measurements of the "wan" benchmark
	Against    string        `json:"against,omitempty"` // lsnode binary with which to compare
	Rqlited    string        `json:"rqlited,omitempty"`
	Litestream string        `json:"-"`
	S3Server   string        `json:"-"`
	Dir        string        `json:"-"`
	Out        string        `json:"-"`
}

// parseSettings parses the command line. The -quick and -long flags change the defaults of other flags.
func parseSettings(args []string) (settings, error) {
	var s settings
	f := flag.NewFlagSet("bench", flag.ContinueOnError)
	f.StringVar(&s.Parts, "parts", "all", "what to measure, separated by commas: all, or of "+strings.Join(partNames(parts),
		" "))
	f.IntVar(&s.Rounds, "rounds", 5, "interleaved rounds")
	f.IntVar(&s.Runs, "runs", 100, "runs of each kind of failover")
	f.IntVar(&s.Handovers, "handovers", 50, "switchovers")
	f.DurationVar(&s.Time, "time", 4*time.Second, "length of one measurement")
	f.DurationVar(&s.Span, "span", 10*time.Minute, "for how long requests are counted, once idle and once under load; also limits the minute of the part rate")
	f.Int64Var(&s.SizeMB, "mb", 1024, "size of a large database")
	f.IntVar(&s.Databases, "databases", 1000, "databases on one node, at most")
	f.IntVar(&s.Followers, "followers", 50, "followers of one primary, at most")
	f.IntVar(&s.Tenants, "tenants", 3000, "tenants at the start of the part tenants")
	f.Float64Var(&s.Quota, "quota", 0.06, "cores per node in the part tenant-quota")
	f.IntVar(&s.Signups, "signups", 1000, "tenants that it creates while others write")
	f.IntVar(&s.Failures, "failures", 50, "host failures, each right after a signup")
	f.DurationVar(&s.AppStart, "app-start", 15*time.Second, "start time of the application in the parts application and deploy")
	f.IntVar(&s.Starts, "starts", 200, "starts in the part cold-start")
	f.BoolVar(&s.Quick, "quick", false, "see that all works: few short rounds, small sizes")
	f.BoolVar(&s.Long, "long", false, "also what takes long: 5,000 databases, 4 GB")
	f.StringVar(&s.Args, "args", "", "more flags for every lsnode, separated by blanks")
	f.StringVar(&s.WAN, "wan", "all", "what the part wan measures, separated by commas: all, or of "+
		strings.Join(partNames(wanMeasures), " "))
	f.StringVar(&s.Against, "against", "", "another lsnode binary, with which every part compares in alternating rounds")
	f.StringVar(&s.Rqlited, "rqlited", "", "path of the rqlited binary; without it the comparison with rqlite is skipped")
	f.StringVar(&s.Litestream, "litestream", "", "the litestream program; without it one is built")
	f.StringVar(&s.S3Server, "s3", "", "the versitygw program; without it one is built")
	f.StringVar(&s.Dir, "dir", "", "where everything goes; without it a temporary directory")
	f.StringVar(&s.Out, "json", "bench.json", "also write all figures to this file; empty: don't")
	if err := f.Parse(args); err != nil {
		return s, err
	}
	given := map[string]bool{}
	f.Visit(func(one *flag.Flag) { given[one.Name] = true })
	var defaults map[string]string
	switch {
	case s.Quick:
		defaults = map[string]string{"rounds": "1", "runs": "2", "handovers": "2", "time": "1s", "span": "20s",
			"mb": "32", "databases": "20", "followers": "4", "tenants": "20", "signups": "5", "failures": "1",
			"app-start": "1s", "starts": "2"}
	case s.Long:
		defaults = map[string]string{"databases": "5000", "mb": "4096"}
	}
	for name, value := range defaults {
		if given[name] {
			continue
		}
		if err := f.Set(name, value); err != nil {
			return s, fmt.Errorf("set -%s: %w", name, err)
		}
	}
	if _, err := selectParts(s.Parts); err != nil {
		return s, err
	}
	if _, err := selectAmong(wanMeasures, s.WAN); err != nil {
		return s, err
	}
	if s.Against != "" {
		if _, err := exec.LookPath(s.Against); err != nil {
			return s, fmt.Errorf("check -against: %w", err)
		}
	}
	if s.Rounds < 1 || s.Starts < 1 {
		return s, errors.New("read command line: -rounds and -starts must be at least 1")
	}
	if f.NArg() > 0 {
		return s, fmt.Errorf("read command line: don't know what %q is", f.Arg(0))
	}
	return s, nil
}

// selectParts returns the benchmarks named in a comma-separated list, in that order, or every benchmark for
// "all".
func selectParts(list string) ([]part, error) { return selectAmong(parts, list) }

func selectAmong(parts []part, list string) ([]part, error) {
	if list == "all" {
		return parts, nil
	}
	var found []part
	for _, name := range strings.Split(list, ",") {
		i := slices.IndexFunc(parts, func(p part) bool { return p.name == name })
		if i < 0 {
			return nil, fmt.Errorf("measure %q: there is no such part; there are %s", name, strings.Join(partNames(parts), ", "))
		}
		found = append(found, parts[i])
	}
	return found, nil
}

func partNames(parts []part) []string {
	var names []string
	for _, p := range parts {
		names = append(names, p.name)
	}
	return names
}

// bench holds the state of one benchmark run. It is not safe for concurrent use.
type bench struct {
	settings
	dir    string
	binary string
	apps   app.Launcher
	report report
	part   string // name of the benchmark that is running
	built  map[string]string
}

func run(ctx context.Context, s settings) (err error) {
	b := &bench{settings: s, built: map[string]string{}}
	if b.dir, err = os.MkdirTemp(s.Dir, "lsnode-bench-"); err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	defer func() {
		if err == nil {
			err = os.RemoveAll(b.dir)
		} else {
			err = fmt.Errorf("%w; files are in %s", err, b.dir)
		}
	}()
	if b.binary, err = testcluster.Build(ctx, "."); err != nil {
		return err
	}
	if b.apps, err = app.Self(); err != nil {
		return err
	}
	b.report.Settings, b.report.Machine = s, describeMachine(ctx, b.dir, b.binary)
	all, err := selectParts(s.Parts)
	if err != nil {
		return err
	}
	measure := b.measure
	if s.Against != "" {
		measure = b.measureAgainst
	}
	var errs []error
	for _, p := range all {
		errs = append(errs, measure(ctx, p))
		if ctx.Err() != nil {
			break
		}
	}
	b.report.evaluateComparisons()
	return errors.Join(append(errs, b.report.print(os.Stdout), b.report.save(s.Out))...)
}

// measure runs one benchmark and removes its directory on success. If the benchmark fails, the results it
// has already added stay in the report.
func (b *bench) measure(ctx context.Context, p part) error {
	b.part = p.name
	logf("%s: %s", p.name, p.about)
	err := p.run(b, ctx)
	switch why := (*skipError)(nil); {
	case errors.As(err, &why):
		b.skip(p.about, why.reason)
		return nil
	case err != nil:
		return fmt.Errorf("measure %s: %w", p.name, err)
	}
	return os.RemoveAll(b.partPath(""))
}

// skipError is returned by a benchmark that cannot run in this environment.
type skipError struct{ reason string }

// Error returns the reason.
func (u *skipError) Error() string { return u.reason }

// skip records that a measurement was skipped, and why.
func (b *bench) skip(what, reason string) {
	logf("%s: %s: skipped: %s", b.part, what, reason)
	b.report.Skipped = append(b.report.Skipped, skip{b.part, what, reason})
}

// add checks the result f against its targets and adds it to the report, under the name of the running
// benchmark.
func (b *bench) add(f figure) {
	f.Part = b.part
	f.evaluate()
	b.report.Figures = append(b.report.Figures, f)
	logf("%s: %s: %s %s", f.Part, f.Name, f.text(), f.Unit)
}

// partPath returns the path of the named file in the directory of the running benchmark.
func (b *bench) partPath(name string) string { return b.dir + "/" + b.part + "/" + name }

// logf prints a timestamped progress message to stderr.
func logf(format string, args ...any) {
	fmt.Fprintf(os.Stderr, time.Now().Format(time.TimeOnly)+" "+format+"\n", args...)
}
