package settings

import (
	"maps"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/node/config"
)

func TestEveryApplicationSettingIdentifiesARelease(t *testing.T) {
	got, want := slices.Sorted(maps.Keys(execValues(config.Config{}))), slices.Sorted(slices.Values(config.ApplicationSettings))
	if !slices.Equal(got, want) {
		t.Errorf("execValues has %v, want %v", got, want)
	}
}

func TestFlagsRestoreOnlyASuccessorWithTheFailedSettings(t *testing.T) {
	in := func(dir, command string) config.Config { return config.Config{ExecDir: dir, Exec: command} }
	v1, v2 := in("/opt/v1", "serve"), in("/opt/v2", "serve")
	withPage := v2
	withPage.ExecHealth = "/up"
	for name, c := range map[string]struct {
		primary, failed, successor config.Config
		want                       string
	}{
		"failed release":          {v1, v2, v2, " --exec-dir /opt/v1"},
		"restored":                {v1, v2, v1, ""},
		"missed another deploy":   {v1, v2, in("/opt/v0", "serve"), ""},
		"restored command":        {v2, in("/opt/v2", "crash"), v2, ""},
		"primary has it too":      {v2, v2, v2, ""},
		"host's own command":      {v1, v2, in("/opt/v2", "serve --port 2"), " --exec-dir /opt/v1"},
		"only the same command":   {in("/opt/v3", "serve3"), v2, v1, ""},
		"repaired on the primary": {withPage, v2, v1, ""},
		"added setting":           {v1, withPage, withPage, " --exec-dir /opt/v1 --exec-health ''"},
		"command with a password": {in("/opt/v2", "serve hunter2"), v2, v2, " --exec VALUE_ON_THE_PRIMARY"},
		"path with a space":       {in("/opt/v 1", "serve"), v2, v2, " --exec-dir '/opt/v 1'"},
	} {
		if got := restoringFlags(c.primary, execDigestsOf(c.failed), new(Of(c.successor))); got != c.want {
			t.Errorf("%s: flags = %q, want %q", name, got, c.want)
		}
	}
	for name, report := range map[string]*Report{"no report": nil, "older version": {}} {
		if got := restoringFlags(v1, execDigestsOf(v2), report); got != "" {
			t.Errorf("%s: flags = %q, want none", name, got)
		}
	}
}
