package chaos

import (
	"reflect"
	"testing"
)

func TestRigPlansHaveEachFaultOnce(t *testing.T) {
	plans, err := RigPlans(7, "")
	if err != nil {
		t.Fatal(err)
	}
	count := map[string]int{}
	for _, p := range plans {
		for _, name := range p.Faults {
			count[name+"/"+p.Topology]++
			if f, _ := find(faults, name); f.prepare != nil && len(p.Faults) > 1 {
				t.Errorf("%s needs its own cluster, but is in %s", name, p)
			}
		}
	}
	for name, want := range map[string]int{
		"kill-host/three": 1, "kill-host/witness": 1, "store-cut/archive": 1, "nats-down/three": 1, "kill-successor/three": 1,
		"lag-follower/three": 1, "lag-majority/three": 1, "lag-standby/witness": 1, "lag-standby/three": 0,
		"kill-host/replicas": 0, "store-cut/three": 0, "file-removed/three": 0, "kill-successor/witness": 0,
	} {
		if count[name] != want {
			t.Errorf("%s is planned %d times, want %d", name, count[name], want)
		}
	}
	if again, _ := RigPlans(7, ""); !reflect.DeepEqual(again, plans) {
		t.Error("the same seed returned other plans")
	}
	if _, err := RigPlans(7, "store-cut/three"); err == nil {
		t.Error("an empty selection was accepted")
	}
}
