package promote

import "testing"

func (a Answer) full() Answer { a.Full = true; return a }

// TestChooseAvoidsFullDisks checks that a node with free disk space is preferred as primary, even over nodes
// with a higher priority or newer data. It also covers the cases in which no suitable node has free space.
func TestChooseAvoidsFullDisks(t *testing.T) {
	a, b, c := answer("a", pos(3, 20)), answer("b", pos(3, 20)), answer("c", pos(3, 20))
	for name, tt := range map[string]struct {
		in   Input
		want string
	}{
		"room beats priority":         {Input{Answers: []Answer{a.full().priority(9), b}}, "b"},
		"room beats being up to date": {Input{Answers: []Answer{a.full(), b.full(), answer("c", pos(3, 18))}}, "c"},
		"full priority is passed":     {Input{Answers: []Answer{a, b.full().priority(9)}}, ""},
		"next priority with room":     {Input{Answers: []Answer{a, b.full().priority(9), c.priority(1)}}, "c"},
		"empty node does not return":  {Input{Answers: []Answer{answer("a"), b.full()}}, ""},
		"all are full":                {Input{Answers: []Answer{a.full(), b.full()}}, ""},
		"priority among full nodes":   {Input{Answers: []Answer{a.full(), b.full().priority(1)}}, "b"},
		"room, but abstains":          {Input{Answers: []Answer{a.full(), b.noPromote()}}, ""},
		"room, but failed before":     {Input{Answers: []Answer{a.full(), b}, Excluded: []string{"b"}}, ""},
		"abstaining prefers room":     {Input{Answers: []Answer{a.noPromote(), b.full(), c}}, "c"},
		"abstaining accepts full":     {Input{Answers: []Answer{a.noPromote(), b.full()}}, "b"},
		"chosen, another has room":    {Input{Answers: []Answer{a.full(), b, c}, Chosen: true, Former: "b"}, "c"},
		"chosen by a stopping node":   {Input{Answers: []Answer{a.full(), b}, Chosen: true, Former: "b"}, ""},
		"former primary is back":      {Input{Answers: []Answer{a.full(), b}, Former: "b"}, "b"},
	} {
		in := tt.in
		in.Self, in.Voters, in.Databases, in.Timeline = "a", []string{"a", "b", "c"}, []string{"app"}, line
		if got, err := Choose(in); err != nil || got.HandOver != tt.want {
			t.Errorf("%s: hands over to %q, want %q: %v", name, got.HandOver, tt.want, err)
		}
	}
}
