package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestEveryFlagOfANodeHasOneRowOfTraits(t *testing.T) {
	t.Parallel()
	model := parserOf(t).Model
	flags := ownFlags(model.Node)
	for _, command := range []string{"run", "join", "setup"} {
		flags = append(flags, ownFlags(commandNamed(t, model, command))...)
	}
	rows := traits.All()
	for _, flag := range flags {
		if !slices.Contains(rows, flag) {
			t.Errorf("--%s has no row in internal/core/traits/table.go", flag)
		}
	}
	for i, name := range rows {
		isClientFlag := traits.Has(name, traits.Client) && slices.Contains(settingNames(), name)
		if !slices.Contains(flags, name) && !isClientFlag {
			t.Errorf("the row %s belongs to no flag", name)
		}
		if slices.Index(rows, name) != i {
			t.Errorf("--%s has two rows", name)
		}
		for _, needed := range traits.Needs(name) {
			if !slices.Contains(flags, needed) {
				t.Errorf("--%s needs --%s, which is no flag", name, needed)
			}
		}
	}
}

// A file that setup does not know to be a key file is neither checked nor listed by an export.
func TestEveryStoredFileIsAKeyFile(t *testing.T) {
	t.Parallel()
	for _, flag := range commandNamed(t, parserOf(t).Model, "setup").Flags {
		isStoredFile := flag.PlaceHolder == "FILE" && !traits.Has(flag.Name, traits.NotStored)
		if isKeyFile := traits.Has(flag.Name, traits.KeyFile); isKeyFile != isStoredFile {
			t.Errorf("--%s names a file: %t, but has the trait KeyFile: %t", flag.Name, isStoredFile, isKeyFile)
		}
	}
}

func TestApplicationSettingsKeepTheirReleasedValue(t *testing.T) {
	t.Parallel()
	if want := []string{"exec", "exec-primary", "exec-dir", "exec-env-file", "exec-health"}; !slices.Equal(config.ApplicationSettings, want) {
		t.Errorf("ApplicationSettings = %q, want %q", config.ApplicationSettings, want)
	}
}

// deploy/hosts.sh must deploy exactly the settings that its run with --node-only leaves out.
func TestScriptDeploysTheApplicationSettings(t *testing.T) {
	t.Parallel()
	script, err := os.ReadFile(filepath.Join(root, "deploy", "hosts.sh"))
	testenv.Must(t, err)
	line := regexp.MustCompile(`.*\) deploying=yes ;;`).FindString(string(script))
	got := strings.Fields(strings.NewReplacer("--", "", "|", "", ") deploying=yes ;;", "").Replace(line))
	want := traits.With(traits.Application)
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("deploy/hosts.sh deploys %q, want %q", got, want)
	}
}
