package child

import (
	"strings"
	"testing"
)

func TestPipesAndBackgroundJobsHideTheStatus(t *testing.T) {
	for command, want := range map[string]bool{
		"worker | tee log":                            true,
		"worker 2>&1|tee -a log":                      true,
		"cd app && (worker | tee log)":                true,
		"one & two & wait":                            true,
		"worker | tee pipefail":                       true,
		"set +o pipefail; worker | tee log":           true,
		"echo -n pipefail; worker | tee log":          true,
		"worker | tee log; echo done":                 true,
		"worker | tee log; exec >&-":                  true,
		"worker & cd app && cleanup":                  true,
		"# worker":                                    false,
		"worker && 'unterminated":                     true,
		"worker":                                      false,
		"worker >>log 2>&1 <&-":                       false,
		"worker >|log":                                false,
		"cd app && worker || exit 1":                  false,
		`worker --queues 'a|b' "c&d" e\|f`:            false,
		"worker # | tee log":                          false,
		"set -euo pipefail; worker | tee log":         false,
		"bash -o pipefail -c 'worker | tee log'":      false,
		"bash -c 'one & two & wait -n'":               false,
		"export $(cat .env | xargs) && exec worker":   false,
		"case $ROLE in jobs|all) exec worker ;; esac": false,
	} {
		if got := hidesStatus(command); got != want {
			t.Errorf("hidesStatus(%q) = %t, want %t", command, got, want)
		}
	}
}

func TestOperatorsThatOnlyPrepareTheStartHideNoStatus(t *testing.T) {
	for command, want := range map[string]bool{
		"until redis-cli ping | grep -q PONG; do sleep 1; done; worker": false,
		"if env | grep -q DEBUG; then worker -v; else worker; fi":       false,
		"cat in | envsubst >out && exec worker":                         false,
		"warm-cache & exec worker":                                      false,
		"if test -d log; then worker | tee log/out; fi":                 true,
		"if test -d log; then worker; else worker | logger; fi":         true,
		"cd app && exec worker | tee log":                               true,
		"exec one & exec two &":                                         true,
		"worker | tee log || exec alert":                                true,
	} {
		if got := hidesStatus(command); got != want {
			t.Errorf("hidesStatus(%q) = %t, want %t", command, got, want)
		}
	}
}

func TestFurtherShellHidesTheStatusByTheSameRule(t *testing.T) {
	for command, want := range map[string]bool{
		"bash -lc 'worker 2>&1 | tee -a log'":             true,
		`cd app && exec /bin/bash -l -c "$W | tee log"`:   true,
		`env A=b sh -ec worker\ \|\ logger`:               true,
		"su - app -c 'worker | tee log'":                  true,
		"su app --command='worker | tee log'":             true,
		"bash -lc -O extglob 'worker | tee log'":          true,
		"bash -loc pipefail 'worker | tee log'":           false,
		"runuser -u app -- zsh -c 'one & two & wait'":     true,
		`bash -lc "sh -c \"worker | tee log\""`:           true,
		"set -o pipefail; bash -c 'worker | tee log'":     true,
		"bash -c 'worker | tee log & wait -n'":            true,
		"bash -c 'worker | tee log' pipefail":             true,
		"bash -lc 'cd app && worker'":                     false,
		`bash -lc "$SETUP && worker --queues \"a|b\""`:    false,
		"bash -lc 'set -o pipefail; worker | tee log'":    false,
		"bash -lco pipefail 'worker | tee log'":           false,
		"bash -lc 'cat in | envsubst >out; exec worker'":  false,
		"sh -c 'cat in | envsubst >out' && exec worker":   false,
		"until sh -c 'ping | grep PONG'; do :; done; job": false,
		`sh -c 'exec "$@"' sh worker 'a|b'`:               false,
		"worker -c 'a|b'":                                 false,
		"cd app && bash -c":                               false,
	} {
		if got := hidesStatus(command); got != want {
			t.Errorf("hidesStatus(%q) = %t, want %t", command, got, want)
		}
	}
}

func TestLongCommandIsNotParsed(t *testing.T) {
	pad := func(command string, size int) string { return command + strings.Repeat(" ", size-len(command)) }
	if hidesStatus(pad("cd app && worker", 8192)) {
		t.Error("a command of 8 KiB was not parsed")
	}
	if !hidesStatus(pad("cd app && worker", 8193)) {
		t.Error("a command above 8 KiB was parsed")
	}
	if hidesStatus(pad("worker", 8193)) {
		t.Error("a long command without | and & hides its status")
	}
}
