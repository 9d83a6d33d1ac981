package status

import (
	"cmp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/config"
)

func TestMisnamedDatabase(t *testing.T) {
	type paths = map[string]string
	for name, c := range map[string]struct {
		node                    string // by default the follower
		unconfigured, onPrimary paths
		want                    string // a part of the only problem
		transient               bool
	}{
		"same file name":         {unconfigured: paths{"site": "/d/site.db"}, onPrimary: paths{"site": "/x/main.db"}, want: "--db 'site=/my app/main.db'"},
		"another file name":      {unconfigured: paths{"main": "/d/main.db"}, onPrimary: paths{"main": "/x/site.db"}},
		"all have a path":        {onPrimary: paths{"site": "/x/main.db"}},
		"new on the primary too": {unconfigured: paths{"site": "/d/site.db"}, onPrimary: paths{"site": "/x/main.db", "app": "/y/main.db"}},
		"two candidates":         {unconfigured: paths{"a": "/d/a.db", "b": "/d/b.db"}, onPrimary: paths{"a": "/a/main.db", "b": "/b/main.db"}, want: "2 databases"},
		"no response yet":        {unconfigured: paths{"site": "/d/site.db"}, want: "has not compared", transient: true},
		"promoted":               {node: "n1", unconfigured: paths{"site": "/d/site.db"}, onPrimary: paths{"site": "/x/main.db"}, want: "--db 'site="},
		"primary from the start": {node: "n1", unconfigured: paths{"main": "/d/main.db"}, want: "--db 'main="},
		"primary adds one":       {node: "n1", unconfigured: paths{"site": "/d/site.db"}},
	} {
		t.Run(name, func(t *testing.T) {
			names := Names{[]config.Database{{Name: "app", Path: "/my app/main.db"}}, c.unconfigured, c.onPrimary}
			problems := Assess(*healthyStatuses()[cmp.Or(c.node, "n2")], Facts{Names: names}).Problems
			if want := min(len(c.want), 1); len(problems) != want {
				t.Fatalf("problems = %+v, want %d", problems, want)
			}
			for _, p := range problems {
				if !strings.Contains(p.Message+p.Remedy, c.want) || p.Transient != c.transient {
					t.Errorf("problem = %+v, want %q in it, and transient = %t", p, c.want, c.transient)
				}
			}
		})
	}
}
