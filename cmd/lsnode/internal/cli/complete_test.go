package cli

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestComplete(t *testing.T) {
	t.Parallel()
	m := model(t)
	for _, tt := range []struct {
		line string // command line, with the cursor at the end
		want string // expected candidates, separated by spaces
	}{
		{"sta", "status"},
		{"quarantine ", "list show export drop"},
		{"quarantine e", "export"},
		{"gua", ""}, // guard is a hidden command
		{"run --timing ", "auto lan wan"},
		{"run --timing w", "wan"},
		{"run --timing=", "--timing=auto --timing=lan --timing=wan"},
		{"run --timing = w", "--timing=wan"}, // Bash splits "--timing=w" into these three words.
		{"run --timing =", "--timing=auto --timing=lan --timing=wan"},
		{"run --data-", "--data-dir"},
		{"run --data-dir ", ":directory"},
		{"run --data-dir d --db ", ":file"},
		{"run --db a --d", "--data-dir --db --db-dir --db-dir-nested"},
		{"run --data-dir d --data-", ""}, // a flag that cannot be repeated is not offered again
		{"run --config=", ":file"},
		{"run --name ", ""}, // A free-form value has no completions.
		{"events --types role,pri", "role,primary"},
		{"release ", ":file"},
		{"release a ", ":file"}, // release accepts several paths
		{"restore URL -o ", ":file"},
		{"config check ", ":file"},
		{"completion ", "bash zsh fish"},
		{"completion zsh --", "--help --config --log-level"},
		{"drill --kill --sw", "--switchover"}, // a boolean flag does not consume the next word
		{"status -- --js", ""},
		{"nonsense --js", ""},
		{"status --nonsense --js", "--json"},
	} {
		var got []string
		for _, c := range completeWords(m, strings.Split(tt.line, " ")) {
			got = append(got, c.word)
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%q: %q, want %q", tt.line, got, tt.want)
		}
	}
}

// Completion never panics on odd combinations of words. Every candidate, except the markers ":file" and
// ":directory", starts with the word being typed.
func TestCompleteAnything(t *testing.T) {
	t.Parallel()
	m := model(t)
	offered := 0
	words := []string{"", "run", "status", "--", "-", "=", "--=", "--timing", "--timing=", "-o", "quarantine", "export", ",", "ünïcode", "--types=role,"}
	for _, a := range words {
		for _, b := range words {
			for _, c := range words {
				line := []string{a, b, c}
				joined := joinAssignments(line)
				for _, found := range completeWords(m, line) {
					offered++
					if !strings.HasPrefix(found.word, ":") && (found.word == "" || !strings.HasPrefix(found.word, joined[len(joined)-1])) {
						t.Errorf("%q: %q", line, found.word)
					}
				}
			}
		}
	}
	if len(completeWords(m, nil)) == 0 || offered < len(words) {
		t.Errorf("nothing to begin with, or only %d words offered", offered)
	}
}

// programDir returns a directory with an executable "lsnode" that runs the test binary as lsnode.
func programDir(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	program := fmt.Sprintf("#!/bin/sh\n%s=1 exec %q \"$@\"\n", asProgram, self)
	if err := os.WriteFile(filepath.Join(dir, "lsnode"), []byte(program), 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The bash completion script works in a real bash.
func TestCompletionInBash(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	bash, err := exec.LookPath("bash")
	if err != nil {
		testenv.Missing(t, testenv.Tools, "needs bash")
	}
	dir := programDir(t)
	for _, name := range []string{"data dir", "data.db"} {
		if name == "data dir" {
			err = os.Mkdir(filepath.Join(dir, name), 0o700)
		} else {
			writeFile(t, filepath.Join(dir, name), "")
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, tt := range []struct {
		words []string
		want  []string
	}{
		{[]string{"stat"}, []string{"status"}},
		{[]string{"archive", ""}, []string{"list", "check", "test", "keygen"}},
		{[]string{"run", "--timing", ""}, []string{"auto", "lan", "wan"}},
		{[]string{"run", "--timing", "=", "l"}, []string{"lan"}},
		{[]string{"run", "--timing", "="}, []string{"auto", "lan", "wan"}},
		{[]string{"run", "--db", "da"}, []string{"data dir", "data.db"}},
		{[]string{"run", "--data-dir", "da"}, []string{"data dir"}},
		{[]string{"status", "--wat"}, []string{"--watch"}},
	} {
		script := "source <(lsnode completion bash) && complete -p lsnode >/dev/null || exit 3\n" +
			"COMP_WORDS=(lsnode \"$@\"); COMP_CWORD=$#; _lsnode; for w in \"${COMPREPLY[@]}\"; do echo \"$w\"; done"
		cmd := exec.Command(bash, append([]string{"--norc", "-c", script, "bash"}, tt.words...)...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"))
		out, err := cmd.Output()
		got := strings.Split(strings.TrimSpace(string(out)), "\n")
		slices.Sort(got)
		want := slices.Sorted(slices.Values(tt.want))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: %q, %v; want %q", tt.words, got, err, want)
		}
	}
}

// The fish completion script works in a real fish, if one is installed.
func TestCompletionInFish(t *testing.T) {
	testenv.Extended(t, "is slow")
	fish, err := exec.LookPath("fish")
	if err != nil {
		testenv.Missing(t, testenv.Tools, "needs fish")
	}
	dir := programDir(t)
	for line, want := range map[string]string{
		"lsnode stat":             "status",
		"lsnode archive ":         "check keygen list test",
		"lsnode run --timing ":    "auto lan wan",
		"lsnode run --timing=l":   "--timing=lan",
		"lsnode events --types p": "primary",
	} {
		cmd := exec.Command(fish, "--no-config", "-c", "lsnode completion fish | source; complete -C $argv[1]", line)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "HOME="+dir)
		out, err := cmd.Output()
		var got []string
		for _, l := range strings.Split(strings.TrimSpace(string(out)), "\n") {
			word, _, _ := strings.Cut(l, "\t")
			got = append(got, word)
		}
		slices.Sort(got)
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q: %q, %v; want %q", line, got, err, want)
		}
	}
}

// The zsh completion script passes zsh's syntax check.
func TestCompletionForZsh(t *testing.T) {
	zsh, err := exec.LookPath("zsh")
	if err != nil {
		testenv.Missing(t, testenv.Tools, "needs zsh")
	}
	script := call(t, nil, nil, "completion", "zsh").out
	if !strings.HasPrefix(script, "#compdef lsnode") {
		t.Errorf("zsh would not take this for a completion of lsnode: %.100q", script)
	}
	cmd := exec.Command(zsh, "-f", "-n")
	cmd.Stdin = strings.NewReader(script)
	if out, err := cmd.CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("%s, %v", out, err)
	}
}
