//go:build linux && cgo

package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/proxy/pathpattern"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

type configCmd struct {
	Check configCheckCmd `cmd:"" help:"Validate a configuration file without starting a node."`
}

type configCheckCmd struct {
	jsonFlag
	File string `arg:"" optional:"" help:"File to check. Default: /etc/lsnode/lsnode.yml."`
}

// Run implements "lsnode config check".
func (c *configCheckCmd) Run(a *app) error {
	c.File = cmp.Or(c.File, a.settings.path, a.installed.config)
	environ := a.settings.environ
	if c.File == a.installed.config {
		environ = append(a.installedEnvironment(), environ...)
	}
	checked, err := a.checkWholeFile(c.File, environ)
	if checked.settings == nil {
		return err
	}
	// "lsnode config check" is stricter than a running node. It reports unused keys and paths that start with
	// "~" as errors. A node only warns about them, so that files written for earlier versions keep working.
	mistakes := append(checked.settings.unusedKeys(wholeModel(), checked.command, "run", "join"), checked.settings.homePaths()...)
	if len(mistakes) > 0 {
		return errors.Join(errors.New(strings.Join(mistakes, "\n")), err)
	}
	if err != nil {
		return err
	}
	warnings := append([]string{}, checked.settings.dependentKeys()...)
	rules := checked.config.ProxyRules
	warnings = append(warnings, pathpattern.CanceledReplicaPaths(rules.AlwaysPrimary, rules.ReplicaPaths)...)
	if cfg, err := checked.config.WithDefaults(); err == nil {
		if err := cfg.CheckFolders(); err != nil {
			warnings = append(warnings, "the node cannot start on this host yet: "+err.Error())
		}
	}
	if c.File == a.installed.config && checked.config.HasApplication() && systemd.UnitDeniesJIT() {
		warnings = append(warnings, jitAdvice)
	}
	for _, w := range warnings {
		a.messagef("warning: %s\n", w)
	}
	text := fmt.Sprintf("%s is valid. It sets: %s.", c.File, cmp.Or(strings.Join(checked.keys, ", "), "nothing"))
	if len(checked.missing) > 0 {
		text += fmt.Sprintf("\n\"lsnode %s\" also needs --%s.", checked.command, strings.Join(checked.missing, ", --"))
	}
	return c.showLine(a, map[string]any{"file": c.File, "keys": checked.keys, "missing": checked.missing,
		"warnings": warnings}, text)
}

// checkedFile is the result of validating a configuration file.
type checkedFile struct {
	config node.Config
	// settings holds the file's settings. It is nil if they could not be read or parsed, but set if only their
	// later validation failed.
	settings *settings
	command  string   // the command that the file is for: "run" or "join"
	keys     []string // the keys that the file sets, sorted
	missing  []string // required settings that must come from flags or the environment
}

// maxFileErrors is the maximum number of errors that checkWholeFile reports.
const maxFileErrors = 20

// checkWholeFile validates a configuration file and reports up to maxFileErrors errors. The parser stops at the
// first invalid key, so checkWholeFile skips the offending line and parses again to find more. It stops early
// at an error that skipping a line cannot get past.
func (a *app) checkWholeFile(path string, environ []string) (checkedFile, error) {
	var (
		errs []error
		skip []int
	)
	for {
		checked, err := a.checkFile(path, environ, skip...)
		if err == nil {
			return checked, errors.Join(errs...)
		}
		errs = append(errs, err)
		rest, inFile := strings.CutPrefix(err.Error(), path+":")
		number, _, _ := strings.Cut(rest, ":")
		line, err := strconv.Atoi(number)
		// The parser was already told to skip this line of the configuration file, yet reports it again. Give
		// up, and drop the duplicate error.
		if slices.Contains(skip, line) {
			return checked, errors.Join(errs[:len(errs)-1]...)
		}
		if !inFile || err != nil || len(errs) == maxFileErrors {
			return checked, errors.Join(errs...)
		}
		skip = append(skip, line)
	}
}

// checkFile parses a configuration file and checks that its settings, such as paths and addresses, are usable
// on this host. It ignores the keys on the lines listed in skip, so that the caller can look past a known
// error.
//
// The variables in environ only expand ${NAME} in the file. They do not override settings.
func (a *app) checkFile(path string, environ []string, skip ...int) (c checkedFile, err error) {
	checked := &app{ctx: a.ctx, program: a.program, out: a.out, err: a.err,
		settings: &settings{environ: environ, fileOnly: true, skip: skip}}
	c.command = "run"
	_, parsed, err := checked.parse([]string{c.command, "--config=" + path})
	if _, ok := checked.settings.file["peers"]; ok && err == nil {
		c.command = "join"
		_, parsed, err = checked.parse([]string{c.command, "--config=" + path})
	}
	if err != nil {
		return c, asFileError(err)
	}
	c.settings = checked.settings
	cfg, err := parsed.node(checked)
	if err != nil {
		return c, asFileError(err)
	}
	c.config, c.missing = cfg, []string{}
	if _, ok := checked.settings.file["data-dir"]; !ok {
		cfg.DataDir = filepath.Join(os.TempDir(), "given-there")
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, api.TokenFile)); c.command == "join" && cfg.Token == "" && err != nil {
		c.missing = append(c.missing, "token-file")
	}
	if len(cfg.Databases) == 0 && !cfg.Witness {
		if c.command == "run" && cfg.DBDir == "" && cfg.Archive == "" {
			c.missing = append(c.missing, "db")
		}
		cfg.Databases = []node.Database{{Name: "given-there", Path: "/given-there"}}
	}
	if err := cfg.Check(); err != nil {
		return c, asFileError(fmt.Errorf("%s: %w", path, err))
	}
	c.keys = slices.Sorted(maps.Keys(checked.settings.file))
	return c, nil
}

// asFileError returns an error with the same text as err that wraps nothing. An invalid file then results
// in exit status 1, and not in status 2 for a usage error.
func asFileError(err error) error { return errors.New(err.Error()) }

// jitAdvice explains the effect of systemd's MemoryDenyWriteExecute on the application.
const jitAdvice = "the service forbids writable and executable memory (MemoryDenyWriteExecute), which crashes applications " +
	`with a JIT compiler, such as Node.js and Java; run "lsnode setup", or add MemoryDenyWriteExecute=no with "systemctl edit lsnode"`
