package cli

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func commandNames(model *kong.Application) (names []string) {
	for _, n := range model.Children {
		names = append(names, n.Name)
	}
	return names
}

func TestModelHasOnlyTheSelectedCommand(t *testing.T) {
	t.Parallel()
	all := commandNames(wholeModel())
	want := map[string][]string{
		"--config sync health":               {"health"},
		"--config=f --log-level info status": {"status"},
		"sync status":                        {"sync"},
		"--config status":                    all,
		"--config":                           all,
		"--help":                             all,
		"statsu sync":                        all,
		"Status":                             all,
	}
	for _, name := range all {
		want[name] = []string{name}
	}
	for args, want := range want {
		parser, err := new(app).parser(new(cli), onlyCommandOf(strings.Fields(args)))
		testenv.Must(t, err)
		if got := commandNames(parser.Model); !slices.Equal(got, want) {
			t.Errorf("%s: the model has %v, want %v", args, got, want)
		}
	}
}

// The test is not parallel, because it replaces wholeModel.
func TestHealthCheckWithNodeConfigBuildsOneCommand(t *testing.T) {
	defer func(original func() *kong.Application) { wholeModel = original }(wholeModel)
	wholeModel = func() *kong.Application { panic("the whole model is built") }
	file := writeFile(t, filepath.Join(t.TempDir(), "lsnode.yml"), "db: a.db\npeers: [a, b]\nexec-supervise: true\nhttp-ca: ca.pem\n")
	a := &app{settings: &settings{environ: []string{"LSNODE_CONFIG=" + file}}}
	_, parsed, err := a.parse([]string{"health"})
	testenv.Must(t, err)
	if got := commandNames(parsed.Model); len(got) != 1 {
		t.Errorf("the model has %v, want only health", got)
	}
}

func TestTraitsAndModelAgreeOnSettings(t *testing.T) {
	t.Parallel()
	names := settingNames()
	for _, name := range slices.Concat(traits.All(), names, []string{"", "cluster", "nonsense"}) {
		if got, want := isSetting(name), slices.Contains(names, name); got != want {
			t.Errorf("isSetting(%q) = %t, want %t", name, got, want)
		}
	}
}
