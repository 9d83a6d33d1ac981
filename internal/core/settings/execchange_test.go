package settings

import (
	"maps"
	"testing"

	"github.com/lsnode/lsnode/node/config"
)

func TestChangeIdentifiesADeployOnHostsWithDifferentCommands(t *testing.T) {
	type edit struct{ from, to string }
	for name, c := range map[string]struct {
		n1, n2 edit
		same   bool
	}{
		"own port":         {edit{"v1/serve 3001", "v2/serve 3001"}, edit{"v1/serve 3002", "v2/serve 3002"}, true},
		"missed a deploy":  {edit{"v1/serve", "v2/serve"}, edit{"v0/serve", "v2/serve"}, true},
		"added address":    {edit{"serve", "serve --bind=10.0.0.1:80"}, edit{"serve", "serve --bind=10.0.0.2:80"}, true},
		"added host name":  {edit{"serve", "serve -n n1.example"}, edit{"serve", "serve -n n2.example"}, true},
		"removed flag":     {edit{"serve 1 --safe", "serve 1"}, edit{"serve 2 --safe", "serve 2"}, true},
		"another release":  {edit{"v1/serve --new", "v2/serve --new"}, edit{"v1/serve --new", "v3/serve --new"}, false},
		"restored release": {edit{"v1/serve", "v2/serve"}, edit{"v2/serve", "v1/serve"}, false},
		"restored flag":    {edit{"serve", "serve --new"}, edit{"serve --new", "serve"}, false},
		"restored order":   {edit{"a && b", "b && a"}, edit{"b && a", "a && b"}, false},
	} {
		on := func(host string, e edit) execChange {
			return changeOf(config.Config{Name: host, Exec: e.from}, config.Config{Name: host, Exec: e.to})
		}
		if same := maps.Equal(on("n1", c.n1), on("n2", c.n2)); same != c.same {
			t.Errorf("%s: same deploy = %t, want %t", name, same, c.same)
		}
	}
}

func TestFailedChangeOutlastsTheSuccessorsRestartButNotItsNextDeploy(t *testing.T) {
	in := func(dir, command string) config.Config { return config.Config{ExecDir: dir, Exec: command} }
	previous, failed := in("/opt/v1", "old 1"), in("/opt/v2", "new 1")
	own := in("/opt/v2", "new 2")
	report := Of(own)
	report.Change = changeOf(in("/opt/v1", "old 2"), own)
	record := failedChange{changeOf(previous, failed), map[string]execDigests{"n1": execDigestsOf(failed)}}
	record = record.withMembers([]Member{{ID: "n2", Report: &report}, {ID: "n3"}})
	for name, c := range map[string]struct {
		primary, successor config.Config
		want               string
	}{
		"failed release":          {previous, own, " --exec VALUE_FOR_THAT_HOST --exec-dir /opt/v1"},
		"restored":                {previous, in("/opt/v1", "old 2"), ""},
		"repaired in the same":    {previous, in("/opt/v2", "fixed 2"), ""},
		"primary has it too":      {failed, own, ""},
		"repaired on the primary": {in("/opt/v2", "fixed 1"), own, " --exec VALUE_FOR_THAT_HOST"},
	} {
		if got := record.restoringFlags(c.primary, "n1", Member{ID: "n2", Report: new(Of(c.successor))}); got != c.want {
			t.Errorf("%s: flags = %q, want %q", name, got, c.want)
		}
	}
}
