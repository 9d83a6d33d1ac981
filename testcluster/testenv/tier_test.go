package testenv

import "testing"

// named is a recorder for a test with the given name.
type named struct {
	*recorder
	name string
}

func (n named) Name() string { return n.name }

func TestDefaultTierSkipsExtendedTestsExceptTheMission(t *testing.T) {
	Mission(named{name: "TestChosen"})
	for _, tt := range []struct{ ci, long, name, want string }{
		{"", "", "TestOther", "skip"},
		{"", "", "TestChosenNot", "skip"},
		{"", "", "TestChosen", "run"},
		{"", "", "TestChosen/part", "run"},
		{"1", "", "TestOther", "run"},
		{"", "1", "TestOther", "run"},
	} {
		t.Setenv("LSNODE_CI", tt.ci)
		t.Setenv("LSNODE_LONG", tt.long)
		r, done := &recorder{t, "run"}, make(chan struct{})
		go func() {
			defer close(done)
			Extended(named{r, tt.name}, "is slow")
		}()
		if <-done; r.result != tt.want {
			t.Errorf("%+v: got %s", tt, r.result)
		}
	}
}
