package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// step is a block of shell commands from the tutorial, with the lines that the commands must print.
type step struct{ commands, prints string }

var fenced = regexp.MustCompile("(?ms)^```(shell|text)\n(.*?)^```$")

// hostIn matches one of the tutorial's example host addresses after regexp.QuoteMeta has escaped it.
var hostIn = regexp.MustCompile(`10\\\.0\\\.0\\\.\d`)

// tutorial returns the steps of testdata/tutorial.md. The replacer substitutes test values for the placeholders
// in the commands.
func tutorial(t *testing.T, own *strings.Replacer) (steps []step) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("testdata", "tutorial.md"))
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Replace(string(page), "SAMPLE_APPLICATION\n", application(t), 1)
	for _, block := range fenced.FindAllStringSubmatch(text, -1) {
		if block[1] == "shell" {
			steps = append(steps, step{commands: own.Replace(block[2])})
		} else {
			steps[len(steps)-1].prints = own.Replace(block[2])
		}
	}
	return steps
}

// application returns the source of the tutorial's app.py.
func application(t *testing.T) string {
	t.Helper()
	source, err := os.ReadFile(filepath.Join("..", "..", "docs", "examples", "app.py"))
	must(t, err)
	return string(source)
}

// buildS3Server builds the S3 server versitygw for test scripts that run in a container. The binary goes into a
// directory that the container already mounts as /new.
func buildS3Server(t *testing.T) {
	t.Helper()
	command(t, "go", "build", "-C", filepath.Join("..", "versitygw"), "-o", filepath.Join(packaged(t, "v1.0.1"), "versitygw"),
		"github.com/versity/versitygw/cmd/versitygw")
}

// The tutorial's commands produce the documented output on three fresh hosts with a real S3 server. The
// tutorial deploys two application updates, one with a failing migration. The test runs both under load and
// checks that no request fails and no failover occurs. Between the steps, it only waits as the tutorial says, and checks
// writes and the job worker (testdata/application.sh). Checks that restart anything could repair a step's damage, so they
// come last, after testdata/recovery.sh.
func TestTutorial(t *testing.T) {
	long(t)
	steps := tutorial(t, strings.NewReplacer(
		"HOST1=10.0.0.1 HOST2=10.0.0.2 HOST3=10.0.0.3", "", // the test harness testdata/three.sh sets these variables
		// The operator's container has no Go. It mounts the output of these two commands.
		"go run -C tools/release . -local v0.0.1", "mkdir dist && cp /old/hosts.sh /old/*.deb dist",
		"go run -C tools/release . -local v0.0.2", "rm dist/* && cp /new/hosts.sh /new/*.deb dist",
		"lsnode_0.0.1_", "lsnode_1.0.0_", "lsnode_0.0.2_", "lsnode_1.0.1_", // the versions that the other tests build too
		"s3://BUCKET/notes?region=eu-central-1", "s3://archive/notes?endpoint=http://own:7070&region=us-east-1&path-style=true",
		"=KEY\n", "=lsnodetest\n", "=SECRET\n", "=lsnodetestsecret\n",
	))
	buildS3Server(t)
	script := &strings.Builder{}
	script.WriteString("set +e\nmkdir tutorial && cd tutorial\nstart_s3\nSECONDS=0\n")
	checks, err := os.ReadFile(filepath.Join("testdata", "application.sh"))
	if err != nil {
		t.Fatal(err)
	}
	script.Write(checks)
	deploys := 0
	for _, s := range steps {
		// Shell commands to run before and after the tutorial's step, such as generating load or waiting.
		before, after := "", ""
		switch {
		case strings.Contains(s.commands, "hosts.sh") && strings.Contains(s.commands, "--exec-dir") && !strings.Contains(s.commands, "--db"):
			deploys++
			before, after = "start_load\n", fmt.Sprintf("stop_load notes\njobs_run deploy%d\n", deploys)
		case strings.Contains(s.commands, "reboot"):
			after = "until_true " + manual(t, "tools/release/testdata/tutorial.md", "repeat `(.*?)` until") + "\n" +
				`[ "root@$(primary)" != "$PRIMARY" ] || fail "the reboot caused no failover"` + "\n" +
				"until_true worker_is_on_primary\n"
		case strings.Contains(s.commands, "--archive"):
			after = "archived=$SECONDS\n"
		case strings.Contains(s.commands, "-X DELETE"):
			before = "while [ $SECONDS -lt $((archived + 65)) ]; do sleep 1; done\n"
		}
		fmt.Fprintf(script, "%secho '@@@' $SECONDS s\n%s%s", before, s.commands, after)
	}
	if deploys != 2 {
		t.Fatalf("the tutorial has %d deploys, want 2", deploys)
	}
	script.WriteString("echo '@@@' $SECONDS s in total\n")
	recovery, err := os.ReadFile(filepath.Join("testdata", "recovery.sh"))
	if err != nil {
		t.Fatal(err)
	}
	script.Write(recovery)
	script.WriteString("change_environment\nwarns_of_sandbox $HOST2\n")
	path := filepath.Join(t.TempDir(), "script")
	if err := os.WriteFile(path, []byte(script.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	out := runOnHosts(t, path)
	t.Log(out)
	printed := strings.Split(out, "@@@ ")
	if len(printed) != len(steps)+2 {
		t.Fatalf("%d of %d steps were done", len(printed)-2, len(steps))
	}
	for i, s := range steps {
		rest := printed[i+1]
		// The expected note would also appear if the deletion had failed.
		if strings.Contains(s.commands, "-X DELETE") && strings.Count(rest, "<form") != 2 {
			t.Errorf("the application did not confirm the deletion:\n%s", rest)
		}
		for line := range strings.Lines(s.prints) {
			want := regexp.MustCompile(hostIn.ReplaceAllString(regexp.QuoteMeta(strings.TrimSpace(line)), `[0-9.]+`))
			at := want.FindStringIndex(rest)
			if at == nil {
				t.Errorf("missing output %q after\n%s", strings.TrimSpace(line), s.commands)
				break
			}
			rest = rest[at[1]:]
		}
	}
}
