package api

import (
	"reflect"
	"testing"
)

// CompareVersions orders versions from oldest to newest. It returns 0 if a version cannot be parsed.
func TestCompareVersions(t *testing.T) {
	order := []string{
		"v0.0.0-20250101000000-0123456789ab", "v0.0.0-20250102000000-000000000000+dirty", "v0.9.0", "v0.10.0-alpha.2", "v0.10.0-alpha.10",
		"v0.10.0-alpha.x", "v0.10.0-beta", "v0.10.0", "v0.10.1-0.20260101000000-0123456789ab", "v0.10.1", "v1.0.0",
	}
	for i, a := range order {
		for j, b := range order {
			got := CompareVersions(a, b)
			if (got < 0) != (i < j) || (got > 0) != (i > j) {
				t.Errorf("%s and %s: %d", a, b, got)
			}
		}
	}
	for _, other := range []string{"", "devel", "devel-0123456789ab", "v1", "v1.2.x", "v1.2.3.4", "1.2.3"} {
		if got := CompareVersions(other, "v1.0.0"); got != 0 {
			t.Errorf("%q: %d", other, got)
		}
	}
	if CompareVersions("v1.0.0+a", "v1.0.0+b") != 0 {
		t.Error("what was built tells which is newer")
	}
}

func TestVersions(t *testing.T) {
	st := Status{Nodes: []Node{
		{Name: "n1", Alive: true, Version: "v1.10.0"}, {Name: "n2", Alive: true, Version: "v1.9.0"}, {Name: "n3", Version: "v2.0.0"},
		{Name: "n4", Alive: true, Version: "v1.9.0"}, {Name: "n5", Alive: true},
	}}
	if got := st.Versions(); !reflect.DeepEqual(got, []string{"v1.9.0", "v1.10.0"}) {
		t.Errorf("versions %v", got)
	}
	if got := st.NewerThan("v1.9.0"); !reflect.DeepEqual(got, []string{"n1"}) {
		t.Errorf("newer than v1.9.0: %v", got)
	}
	if got := st.NewerThan("v1.10.0"); got != nil {
		t.Errorf("newer than the newest: %v", got)
	}
}
