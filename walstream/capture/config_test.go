package capture

import "testing"

// hintingSink has the optional methods, of which only the named one returns true.
type hintingSink struct {
	Sink
	hint string
}

func (s hintingSink) NeedsPreviousPages() bool { return s.hint == "needs" }
func (s hintingSink) KeepsPreviousPages() bool { return s.hint == "keeps" }
func (s hintingSink) Busy() bool               { return s.hint == "busy" }

func TestFunctionFieldsDefaultToTheMethodsOfTheSink(t *testing.T) {
	yes, no := func() bool { return true }, func() bool { return false }
	wrapped := struct{ Sink }{hintingSink{hint: "busy"}}
	for _, c := range []struct {
		name string
		cfg  Config
		want [3]bool
	}{
		{"no methods", Config{Sink: wrapped}, [3]bool{}},
		{"NeedsPreviousPages method", Config{Sink: hintingSink{hint: "needs"}}, [3]bool{true, false, false}},
		{"KeepsPreviousPages method", Config{Sink: hintingSink{hint: "keeps"}}, [3]bool{false, true, false}},
		{"Busy method", Config{Sink: hintingSink{hint: "busy"}}, [3]bool{false, false, true}},
		{"fields", Config{Sink: wrapped, NeedsPreviousPages: yes, KeepsPreviousPages: yes, Busy: yes}, [3]bool{true, true, true}},
		{"a field overrides a method", Config{Sink: hintingSink{hint: "busy"}, Busy: no}, [3]bool{}},
	} {
		cfg := c.cfg.withDefaults()
		if got := [3]bool{cfg.NeedsPreviousPages(), cfg.KeepsPreviousPages(), cfg.Busy()}; got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
