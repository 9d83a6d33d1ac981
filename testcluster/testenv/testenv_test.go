package testenv

import (
	"runtime"
	"testing"
)

// recorder records how a test is stopped.
type recorder struct {
	testing.TB
	result string
}

func (r *recorder) Skipf(string, ...any)  { r.result = "skip"; runtime.Goexit() }
func (r *recorder) Fatalf(string, ...any) { r.result = "fail"; runtime.Goexit() }

func TestMissingToolFailsOnlyInCI(t *testing.T) {
	for _, tt := range []struct{ ci, lacks, tool, want string }{
		{"", "", "no-such-tool", "skip"},
		{"1", "", "no-such-tool", "fail"},
		{"1", "root docker", "no-such-tool", "fail"},
		{"1", "root tools", "no-such-tool", "skip"},
		{"1", "", "sh", "run"},
	} {
		t.Setenv("LSNODE_CI", tt.ci)
		t.Setenv("LSNODE_CI_LACKS", tt.lacks)
		r, done := &recorder{t, "run"}, make(chan struct{})
		go func() {
			defer close(done)
			Tool(r, tt.tool)
		}()
		if <-done; r.result != tt.want {
			t.Errorf("%+v: got %s", tt, r.result)
		}
	}
}
