package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// step is a block of tutorial commands and the lines that it must print.
type step struct{ commands, prints string }

var fenced = regexp.MustCompile("(?ms)^```(shell|text)\n(.*?)^```$")

// hostIn matches one of the tutorial's example host addresses after regexp.QuoteMeta has escaped it.
var hostIn = regexp.MustCompile(`10\\\.0\\\.0\\\.\d`)

// tutorial returns the steps of docs/tutorial.md. The replacer substitutes test values for the placeholders
// in the commands.
func tutorial(t *testing.T, own *strings.Replacer) (steps []step) {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "tutorial.md"))
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range fenced.FindAllStringSubmatch(string(page), -1) {
		if block[1] == "shell" {
			steps = append(steps, step{commands: own.Replace(block[2])})
		} else {
			steps[len(steps)-1].prints = block[2]
		}
	}
	return steps
}

// application returns the source of the tutorial's app.py.
func application(t *testing.T) string {
	t.Helper()
	for _, s := range tutorial(t, strings.NewReplacer()) {
		if _, text, ok := strings.Cut(s.commands, "cat >app.py <<'END'\n"); ok {
			return strings.TrimSuffix(text, "END\n")
		}
	}
	t.Fatal("the tutorial has no application")
	return ""
}

// notCommand matches the parts of a block that do not count as commands: here-documents, loop bodies and
// ends, and variable assignments.
var notCommand = regexp.MustCompile(`(?ms)<<'END'\n.*?^END$|^( |done|[A-Z0-9]+=)[^\n]*$`)

// The number of commands that docs/tutorial.md claims to have equals the number in its shell blocks.
func TestTutorialCounts(t *testing.T) {
	commands := 0
	for _, s := range tutorial(t, strings.NewReplacer()) {
		for line := range strings.Lines(notCommand.ReplaceAllString(s.commands, "")) {
			if line != "\n" {
				commands++
			}
		}
	}
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "tutorial.md"))
	if want := fmt.Sprintf("It is %d commands.", commands); err != nil || !strings.Contains(string(page), want) {
		t.Errorf("the tutorial doesn't say %q: %v", want, err)
	}
}

// The tutorial's commands produce the documented output on three fresh hosts with a real S3 server.
func TestTutorial(t *testing.T) {
	long(t)
	steps := tutorial(t, strings.NewReplacer(
		"HOST1=10.0.0.1 HOST2=10.0.0.2 HOST3=10.0.0.3", "", // three.sh sets these variables
		"s3://BUCKET/notes?region=eu-central-1", "s3://archive/notes?endpoint=http://own:7070&region=us-east-1&path-style=true",
		"=KEY\n", "=lsnodetest\n", "=SECRET\n", "=lsnodetestsecret\n",
	))
	release := packaged(t, "v1.0.1")
	build := exec.CommandContext(t.Context(), "go", "build", "-o", filepath.Join(release, "versitygw"), "github.com/versity/versitygw/cmd/versitygw")
	build.Dir, build.Env = filepath.Join("..", "versitygw"), append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build an S3 server: %v: %s", err, out)
	}
	script := &strings.Builder{}
	script.WriteString("set +e\nmkdir -p /store/archive /meta tutorial && cp /old/hosts.sh /old/*.deb tutorial && cd tutorial\n" +
		"/new/versitygw --port :7070 --access lsnodetest --secret lsnodetestsecret --region us-east-1 posix --sidecar /meta /store >/root/s3.log 2>&1 &\nSECONDS=0 archived=0\n")
	for i, s := range steps {
		switch { // simulate what the user does between commands
		case strings.Contains(steps[max(0, i-1)].commands, "--archive"):
			script.WriteString("archived=$SECONDS; rm *.deb; cp /new/*.deb .\n")
		case strings.Contains(s.commands, "DELETE") && !strings.Contains(s.commands, "END"):
			script.WriteString("idle=$SECONDS; while [ $SECONDS -lt $((archived + 310)) ]; do sleep 1; done; idle=$((SECONDS - idle))\n")
		}
		fmt.Fprintf(script, "echo '@@@' $SECONDS s\n%s", s.commands)
	}
	script.WriteString("echo '@@@' $SECONDS s in all, $((SECONDS - idle)) s of them for commands\n")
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
		for line := range strings.Lines(s.prints) {
			want := regexp.MustCompile(hostIn.ReplaceAllString(regexp.QuoteMeta(strings.TrimSpace(line)), `[0-9.]+`))
			at := want.FindStringIndex(rest)
			if at == nil {
				t.Errorf("it doesn't print %q after\n%s", strings.TrimSpace(line), s.commands)
				break
			}
			rest = rest[at[1]:]
		}
	}
}
