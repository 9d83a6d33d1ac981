package main

import (
	"bytes"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/app"
)

func TestSpread(t *testing.T) {
	hundred := make([]int64, 100)
	for i := range hundred {
		hundred[i] = int64(100-i) * int64(time.Millisecond)
	}
	many := make([]int64, 20_000)
	for i := range many {
		many[i] = int64(i+1) * int64(time.Millisecond)
	}
	for _, test := range []struct {
		samples []int64
		want    values
	}{
		{nil, values{"p50": 0, "p99": 0, "max": 0}},
		{[]int64{3e6}, values{"p50": 3, "p99": 3, "max": 3}},
		{hundred, values{"p50": 50, "p99": 99, "max": 100}},
		{many, values{"p50": 10_000, "p99": 19_800, "p99.99": 19_998, "max": 20_000}},
	} {
		if got := percentiles(test.samples, time.Millisecond); !maps.Equal(got, test.want) {
			t.Errorf("%d samples: got %v, want %v", len(test.samples), got, test.want)
		}
	}
	if hundred[0] != int64(100*time.Millisecond) {
		t.Error("the samples were sorted in place")
	}
}

func TestLags(t *testing.T) {
	committed := app.Report{Seq: 12, Values: []int64{100, 200, 300}}
	for _, test := range []struct {
		name string
		seen app.Report
		want []int64
	}{
		{"each", app.Report{Seq: 12, Values: []int64{110, 230, 300}}, []int64{10, 30, 0}},
		{"an older one too", app.Report{Seq: 12, Values: []int64{1, 110, 230, 300}}, []int64{10, 30, 0}},
		{"before COMMIT returned", app.Report{Seq: 12, Values: []int64{90, 230, 300}}, []int64{0, 30, 0}},
		{"one not seen", app.Report{Seq: 12, Values: []int64{110, 230}}, nil},
		{"not all yet", app.Report{Seq: 11, Values: []int64{1, 110, 230}}, nil},
	} {
		got, err := lags(committed, test.seen)
		if (err != nil) != (test.want == nil) || !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, %v, want %v", test.name, got, err, test.want)
		}
	}
}

func TestMedian(t *testing.T) {
	for _, test := range []struct {
		in   []float64
		want float64
	}{{nil, 0}, {[]float64{4}, 4}, {[]float64{9, 1}, 5}, {[]float64{9, 1, 2}, 2}} {
		if got := median(test.in); got != test.want {
			t.Errorf("median(%v) = %v, want %v", test.in, got, test.want)
		}
	}
}

func TestCompared(t *testing.T) {
	for _, test := range []struct {
		name   string
		of, by []float64
		want   values
		met    bool
	}{
		{"each round with its own", []float64{8, 9, 3}, []float64{10, 10, 2}, values{"ratio": 0.9, "min": 0.8, "max": 1.5}, true},
		{"too low", []float64{8}, []float64{10}, values{"ratio": 0.8, "min": 0.8, "max": 0.8}, false},
		{"a round that failed", []float64{9, 9}, []float64{10, 0}, values{"ratio": 0.9, "min": 0.9, "max": 0.9}, true},
		{"nothing", nil, []float64{1}, values{}, false},
	} {
		f := ratioFigure("x", test.of, test.by, atLeast("ratio", 0.85))
		f.evaluate()
		if !maps.Equal(f.Values, test.want) || *f.Met != test.met {
			t.Errorf("%s: got %v, met %t, want %v, %t", test.name, f.Values, *f.Met, test.want, test.met)
		}
	}
}

func TestJudge(t *testing.T) {
	for _, test := range []struct {
		values values
		aims   []aim
		want   string
	}{
		{values{"p50": 1}, nil, "no aim"},
		{values{"p50": 0.5, "p99": 2}, []aim{atMost("p50", 0.5), atMost("p99", 2)}, "met"},
		{values{"p50": 0.5, "p99": 2.1}, []aim{atMost("p50", 0.5), atMost("p99", 2)}, "missed"},
		{values{"ratio": 0.92}, []aim{atLeast("ratio", 0.92)}, "met"},
		{values{"ratio": 0.91}, []aim{atLeast("ratio", 0.92)}, "missed"},
		{values{}, []aim{atMost("max", 0)}, "missed"},
	} {
		f := figure{Values: test.values, Aims: test.aims}
		f.evaluate()
		got := "no aim"
		if f.Met != nil {
			got = map[bool]string{true: "met", false: "missed"}[*f.Met]
		}
		if got != test.want {
			t.Errorf("%v with %v: %s, want %s", test.values, test.aims, got, test.want)
		}
	}
}

func TestReport(t *testing.T) {
	b := &bench{part: "lag"}
	b.report.Machine = machine{Cores: 2, Kernel: "6.1", Load: "0.1 0.2 0.3"}
	b.add(figure{Name: "lag", Unit: "ms", Values: values{"p99": 4, "p50": 0.5}, Count: 7, Aims: []aim{atMost("p50", 1)}})
	b.add(figure{Name: "gap", Unit: "ms", Values: values{"p50": 900}, Count: 1, Aims: []aim{atMost("p50", 250)}})
	b.add(figure{Name: "plain", Unit: "/s", Values: values{"median": 30000, "other": 1}, Count: 5})
	b.skip("archive", "there is none")
	var out bytes.Buffer
	if err := b.report.print(&out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"2 cores", "load at the start 0.1 0.2 0.3", "p50 0.5  p99 4 ", "p50 <= 1 ", "met\n", "MISSED\n", "median 3e+04  other 1 ", "skipped: there is none",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
	path := filepath.Join(t.TempDir(), "out.json")
	if err := b.report.save(path); err != nil {
		t.Fatal(err)
	}
	var back report
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, &back)
	}
	if err != nil || len(back.Figures) != 3 || *back.Figures[1].Met || *back.Figures[0].Aims[0].AtMost != 1 || back.Figures[2].Met != nil || back.Machine.Cores != 2 {
		t.Errorf("read back %+v, %v", back, err)
	}
}

func TestSettings(t *testing.T) {
	for _, test := range []struct {
		args  string
		check func(settings) bool
	}{
		{"", func(s settings) bool { return s.Rounds == 5 && s.Runs == 100 && s.Handovers == 50 && s.SizeMB == 1024 }},
		{"-quick", func(s settings) bool { return s.Rounds == 1 && s.SizeMB == 32 && s.Time == time.Second }},
		{"-quick -rounds 3", func(s settings) bool { return s.Rounds == 3 && s.Runs == 2 }},
		{"-long", func(s settings) bool { return s.SizeMB == 4096 && s.Databases == 5000 && s.Rounds == 5 }},
		{"-parts lag,idle", func(s settings) bool { return s.Parts == "lag,idle" }},
	} {
		got, err := parseSettings(strings.Fields(test.args))
		if err != nil || !test.check(got) {
			t.Errorf("%q: got %+v, %v", test.args, got, err)
		}
	}
	for _, wrong := range []string{"-parts nonsense", "-rounds x", "-rounds 0", "-against /no/such/lsnode", "lag"} {
		if got, err := parseSettings(strings.Fields(wrong)); err == nil {
			t.Errorf("%q: got %+v, want an error", wrong, got)
		}
	}
}

func TestChosen(t *testing.T) {
	all, err := selectParts("all")
	if err != nil || len(all) != len(parts) {
		t.Errorf("all: got %d, %v", len(all), err)
	}
	two, err := selectParts("idle,lag")
	if err != nil || len(two) != 2 || two[0].name != "idle" || two[1].name != "lag" {
		t.Errorf("got %v, %v", two, err)
	}
	names := slices.Sorted(slices.Values(partNames(parts)))
	if len(slices.Compact(names)) != len(parts) {
		t.Errorf("two parts have one name: %v", names)
	}
}

// Every round measures each configuration once, and the order rotates between rounds.
func TestRounds(t *testing.T) {
	b := &bench{settings: settings{Rounds: 4}}
	var got [][2]int
	err := b.rounds(3, func(round, i int) error { got = append(got, [2]int{round, i}); return nil })
	want := [][2]int{{0, 0}, {0, 1}, {0, 2}, {1, 1}, {1, 2}, {1, 0}, {2, 2}, {2, 0}, {2, 1}, {3, 0}, {3, 1}, {3, 2}}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
}

func TestCPUTime(t *testing.T) {
	const stat = "17 (a (b) c) S 1 17 17 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 9 0 1 1 1"
	for _, test := range []struct {
		stat string
		want time.Duration
	}{{stat, 3 * time.Second}, {"", 0}, {"17 (x) S 1 2", 0}} {
		if got := cpuTime(test.stat); got != test.want {
			t.Errorf("%q: got %v, want %v", test.stat, got, test.want)
		}
	}
}

// readUsage reports this process's memory and open files.
func TestUse(t *testing.T) {
	before := readUsage(os.Getpid())
	f, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	after := readUsage(os.Getpid())
	if before.rss < mega || before.peak < before.rss || after.files != before.files+1 {
		t.Errorf("before %+v, after %+v", before, after)
	}
	if got := percent(usage{cpu: time.Second}, usage{cpu: 2 * time.Second}, 4*time.Second); got != 25 {
		t.Errorf("percent: got %v, want 25", got)
	}
}

func TestDescribeMachine(t *testing.T) {
	m := describeMachine(t.Context(), t.TempDir(), "/bin/true")
	if m.Cores < 1 || m.MemoryMB < 1 || m.Kernel == "" || m.FS == "" || len(strings.Fields(m.Load)) != 3 || m.Versions["sqlite"] == "" {
		t.Errorf("got %+v", m)
	}
}

// TestCopyOverTLS checks that a file sent over a TLS connection arrives unchanged.
func TestCopyOverTLS(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/a", bytes.Repeat([]byte("page"), 100_000), 0o644); err != nil {
		t.Fatal(err)
	}
	config, err := selfSigned()
	if err != nil {
		t.Fatal(err)
	}
	if err := copyFile(t.Context(), config, dir+"/a", dir+"/b"); err != nil {
		t.Fatal(err)
	}
	if a, b := read(dir+"/a"), read(dir+"/b"); a != b || len(b) != 400_000 {
		t.Errorf("%d bytes of %d were copied", len(b), len(a))
	}
}

// TestDamage checks that the damage function corrupts 1% of a file's pages and leaves the first page intact.
func TestDamage(t *testing.T) {
	path := filepath.Join(t.TempDir(), "db")
	if err := os.WriteFile(path, make([]byte, 1000*pageSize), 0o644); err != nil {
		t.Fatal(err)
	}
	n, err := damage(path, newRand(1))
	if err != nil || n != 10 {
		t.Fatalf("got %d, %v, want 10", n, err)
	}
	text := []byte(read(path))
	var damaged []int
	for page := range 1000 {
		if !bytes.Equal(text[page*pageSize:(page+1)*pageSize], make([]byte, pageSize)) {
			damaged = append(damaged, page)
		}
	}
	if len(damaged) != n || damaged[0] == 0 {
		t.Errorf("damaged pages: %v", damaged)
	}
}

func TestReportShowsSpreadAndPeerVersions(t *testing.T) {
	r := report{
		Machine: machine{Versions: map[string]string{"litestream": "v0.5.1", "rqlite": "v9.0.0"}},
		Figures: []figure{{Name: "lag", Rounds: []float64{8, 1, 7, 2, 6, 3, 5, 4, 15, 14, 13, 12, 11, 10, 9}}},
	}
	var out bytes.Buffer
	if err := r.print(&out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"1 [4 to 12] 15", "litestream v0.5.1", "rqlite v9.0.0"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
}
