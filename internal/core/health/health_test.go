package health

import (
	"errors"
	"testing"
	"time"
)

// conditions returns one condition per letter. Capital letters are databases that are not tenants.
func conditions(letters string) (all []Condition) {
	err := errors.New("not served")
	for _, letter := range letters {
		c := map[rune]Condition{
			's': {}, 'f': {Err: err, Failed: true, Lag: time.Hour}, 'p': {Err: err}, 'l': {Lag: time.Minute}, 'u': {LagUnknown: true},
			'o': {Err: err, Failed: true, Empty: true, LagUnknown: true, Signup: true, Stray: "old.db"},
			'n': {Err: err, Empty: true, LagUnknown: true}, 'j': {Signup: true, LagUnknown: true}, 'k': {Signup: true, Lag: time.Minute},
		}[letter|0x20]
		c.Tenant = letter >= 'a'
		all = append(all, c)
	}
	return all
}

func TestServing(t *testing.T) {
	type step struct {
		databases string
		ready     bool
	}
	for name, steps := range map[string][]step{
		"start waits for every tenant":     {{"ppp", false}, {"ssp", false}, {"ssn", false}, {"sss", true}},
		"start does not wait for failures": {{"sfp", false}, {"sfs", true}, {"sps", true}},
		"empty node has not started":       {{"", true}, {"sn", false}},
		"only tenant fails":                {{"s", true}, {"f", false}, {"Sf", true}},
		"most tenants fail":                {{"sff", false}, {"ssff", true}, {"sppp", false}},
		"signups":                          {{"s", true}, {"snnn", true}, {"pnnn", false}},
		"main database fails":              {{"Sss", true}, {"Fss", false}},
	} {
		var j Judge
		for _, s := range steps {
			if err := j.Serving(conditions(s.databases)); (err == nil) != s.ready {
				t.Errorf("%s: databases %q: got %v, want ready=%v", name, s.databases, err, s.ready)
			}
		}
	}
}

func TestOnlyNewTenantsAreExemptFromTheLagLimit(t *testing.T) {
	for databases, want := range map[string]bool{"Ssp": true, "snj": true, "sso": false, "ssl": false, "ssf": false, "ssu": false, "ssk": false, "sJ": false} {
		if err := Current(conditions(databases), time.Second); (err == nil) != want {
			t.Errorf("databases %q: got %v, want current=%v", databases, err, want)
		}
	}
}
