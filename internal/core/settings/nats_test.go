package settings

import (
	"testing"

	"github.com/lsnode/lsnode/node/config"
)

func TestNATSIsComparedAmongNodesWithDatabases(t *testing.T) {
	primary := Of(config.Config{NATS: "nats://hub:4222"})
	older := Of(config.Config{})
	delete(older.Digests, "nats")
	for name, tt := range map[string]struct {
		other   Report
		differs bool
	}{
		"another server": {Of(config.Config{NATS: "nats://leaf:4222"}), false},
		"voter":          {Of(config.Config{}), true},
		"read replica":   {Of(config.Config{Nonvoter: true}), true},
		"witness":        {Of(config.Config{Witness: true}), false},
		"older version":  {older, false},
	} {
		t.Run(name, func(t *testing.T) {
			got := compare([]Member{{ID: "1", Report: &primary}, {Report: &tt.other}}, "1").Differences
			if differs := len(got) == 1 && got[0].Setting == "nats"; differs != tt.differs {
				t.Errorf("differences = %+v, want one in nats: %t", got, tt.differs)
			}
		})
	}
}
