package status

import (
	"errors"
	"testing"
)

func TestTenantReadiness(t *testing.T) {
	err := errors.New("not served")
	// s: served, f: failed, p: pending, n: new and pending
	kinds := map[rune]Tenant{'s': {}, 'f': {Err: err, Failed: true}, 'p': {Err: err}, 'n': {Err: err, New: true}}
	type step struct {
		tenants string
		ready   bool
	}
	for name, steps := range map[string][]step{
		"start waits for every tenant":     {{"ppp", false}, {"ssp", false}, {"ssn", false}, {"sss", true}},
		"start does not wait for failures": {{"sfp", false}, {"sfs", true}, {"sps", true}},
		"empty node has not started":       {{"", true}, {"sn", false}},
		"only tenant fails":                {{"s", true}, {"f", false}},
		"most tenants fail":                {{"sff", false}, {"ssff", true}, {"sppp", false}},
		"signups":                          {{"s", true}, {"snnn", true}, {"pnnn", false}},
	} {
		var r TenantReadiness
		for _, s := range steps {
			var tenants []Tenant
			for _, kind := range s.tenants {
				tenants = append(tenants, kinds[kind])
			}
			if err := r.Check(tenants, false); (err == nil) != s.ready {
				t.Errorf("%s: tenants %q: got %v, want ready=%v", name, s.tenants, err, s.ready)
			}
		}
	}
	if err := new(TenantReadiness).Check([]Tenant{kinds['f']}, true); err != nil {
		t.Errorf("the only tenant has failed, but the main database is served: %v", err)
	}
}
