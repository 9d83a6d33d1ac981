//go:build linux && cgo

package cli

import (
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/setup"
	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/internal/sys/textfile"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

type setupCmd struct {
	peerFlags
	nodeFlags
	AdoptArchive bool     `help:"Recover from the archive of a lost cluster, even without its token. A member ignores this flag, and --await removes it." group:"Backup:"`
	SkipDatabase []string `help:"In a disaster recovery, do not restore this database, for example because its archive is damaged. It then counts as unregistered. Repeatable; --await removes it." placeholder:"NAME" group:"Backup:"`
	Replace      bool     `help:"Move aside an existing file where a database is to be replicated or restored. --await removes this flag." group:"Databases:"`
	OrJoin       bool     `help:"Without --peers, join the archive's cluster if it is running. One command then suits every host, even one that lost its disk." group:"Backup:"`

	User     string   `help:"Run the node as this user, which must be the application's. Default: unchanged, or lsnode." placeholder:"USER"`
	Port     []string `help:"Proxy PORT (default 80) to the application on local port APP, or on two such as 3000-3001. Short for --proxy; repeatable." placeholder:"[PORT=]APP" sep:"none"`
	Env      string   `help:"Add the variables in this .env file, such as archive credentials, to the service's environment. LSNODE_TOKEN in the file sets the cluster token. Use - for standard input." placeholder:"FILE"`
	Writable []string `help:"Create this directory for the application, and allow writes to it even under /home, /root, /etc or /usr. Repeatable; replaces the previous list. Database directories are always allowed." placeholder:"DIR" sep:"none"`
	Check    bool     `help:"Check the settings, the peers and the archive credentials. Name the settings that would change and what would restart, and change nothing."`
	Await    bool     `help:"Apply any other flags, and wait until the node, the archive and the application are ready. Then remove the settings replace, adopt-archive and skip-database, which are meant for one start."`
	Export   bool     `help:"With -o, write the file from which --inherit adds, replaces or recovers a host. It has the settings, the token and the credentials."`
	Output   string   `short:"o" help:"File for --export, readable only by its owner." placeholder:"FILE"`
	Inherit  string   `help:"Set up this host from a file of --export. Add --peers to join the cluster, or --archive to recover it after the loss of all hosts. Other flags override the file." placeholder:"FILE"`

	// The remaining flags are internal and do not appear in --help. They are for deploy/hosts.sh and for
	// subprocesses of "lsnode setup".
	NodeOnly      bool   `hidden:"" help:"Neither change nor wait for an application that the node already runs."`
	ProbeArchive  string `hidden:"" help:"Test access to this archive with the caller's credentials, and print its databases." placeholder:"URL"`
	SurveyArchive string `hidden:"" help:"Print whether this archive's cluster is running." placeholder:"URL"`
	LastCommits   string `hidden:"" help:"Print the time of each database's last commit in this archive." placeholder:"URL"`
}

// Run implements "lsnode setup".
func (c *setupCmd) Run(a *app, k *kong.Context) error {
	if c.ProbeArchive != "" {
		found, err := setup.ProbeArchive(a.ctx, c.ProbeArchive, c.Token)
		if err != nil {
			return err
		}
		return a.printJSON(found)
	}
	if c.LastCommits != "" {
		backups, err := setup.LastCommits(a.ctx, c.LastCommits, c.ArchiveIdentity)
		if err != nil {
			return err
		}
		return a.printJSON(backups)
	}
	if c.SurveyArchive != "" {
		survey, err := setup.SurveyArchive(a.ctx, c.SurveyArchive, c.Token, c.ArchiveIdentity, c.ArchiveInterval)
		if err != nil {
			return err
		}
		return a.printJSON(survey)
	}
	passed := passedFlags(k)
	toFile := slices.Contains(passed, "output")
	if toFile && (!c.Export || c.Output == "" || hasOtherThan(passed, "export", "output")) {
		return usagef("-o belongs to --export, which takes no other flags; run \"lsnode setup --export -o FILE\"")
	}
	if slices.Contains(passed, "inherit") && c.Inherit == "" && c.BootstrapExpect == 0 { // an unset shell variable must not start a cluster
		return usagef("--inherit needs a file from \"lsnode setup --export -o FILE\"")
	}
	if os.Getuid() != 0 {
		return errors.New("setup requires root; run it with sudo")
	}
	return a.withService(func(s *setup.Service) error {
		switch {
		case toFile:
			return s.ExportTo(a.ctx, c.Output)
		case c.Export:
			return s.Export()
		case c.onlyWaits(passed, s.Joined()):
			err := s.Await(a.ctx, c.NodeOnly)
			if err != nil && c.Replace && s.Joined() {
				return fmt.Errorf("%w\nThis host has joined, so --await only waits. To replace a file, first run \"lsnode setup --replace\"", err)
			}
			return err
		}
		return c.configure(a, s, k)
	})
}

// onlyWaits reports whether the command must leave the service as it is. Even a setup without settings can restart the node.
func (c *setupCmd) onlyWaits(passed []string, joined bool) bool {
	notSettings := traits.With(traits.Mode)
	if joined { // a repeated first setup still has these flags
		notSettings = append(notSettings, traits.With(traits.OneStart)...)
	}
	configures := !c.NodeOnly && hasOtherThan(passed, notSettings...)
	return c.Await && !configures
}

// passedFlags returns the names of the flags on the command line, without those from variables or a configuration file.
func passedFlags(k *kong.Context) (names []string) {
	for _, p := range k.Path {
		if p.Flag != nil && !p.Resolved {
			names = append(names, p.Flag.Name)
		}
	}
	return names
}

func hasOtherThan(names []string, known ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(known, name) })
}

// withService reads the installed service, calls use, and removes the service's secrets from its error.
func (a *app) withService(use func(*setup.Service) error) error {
	s, err := setup.Open("/", a.setupCLI())
	if err != nil {
		return fmt.Errorf("read the current setup: %w", err)
	}
	err = use(s)
	if _, ok := errors.AsType[setup.UsageError](err); ok {
		err = usageError{err}
	}
	return s.Redact(err)
}

// setupCLI returns the parts of the command line that package setup needs.
func (a *app) setupCLI() setup.CLI {
	return setup.CLI{
		Flags: settingNames(), EnvName: envName, Ready: checkReady, Out: a.out, Messagef: a.messagef, Printable: printableError,
		Parse: func(text string, environ []string) (map[string][]string, error) {
			file, err := parseFile(setup.ConfigFile, text, environ)
			values := map[string][]string{}
			for key, v := range file {
				values[key] = v.values
			}
			return values, err
		},
		ParseVariable: parseVariable,
		Warned:        func(text string) bool { return strings.Contains(a.restartWarnings, text) },
		Check: func(path string, environ []string) (node.Config, string, error) {
			checked, err := a.checkFile(path, environ)
			return checked.config, checked.command, err
		},
		RestartApp: func(dataDir string, req api.RestartApp) (restarted bool, err error) {
			local := &localFlags{DataDir: dataDir}
			client, err := local.adminClient()
			if err != nil {
				return false, err
			}
			err = a.restartApp(local, client, req, func(step api.RestartStep) {
				restarted = restarted || step.Step == api.RestartHealthy
			})
			return restarted, err
		},
	}
}

// configure passes the command line to the service as a request. With --await, it then waits for the service.
func (c *setupCmd) configure(a *app, s *setup.Service, k *kong.Context) error {
	given, err := c.explicitSettings(k)
	if err != nil {
		return err
	}
	if !c.NodeOnly { // deploy/hosts.sh repeats the command without --node-only
		for _, w := range repeatedCommands(a.args) {
			a.messagef("warning: %s\n", w)
		}
	}
	r := setup.Request{
		Settings: given, User: c.User, Writable: c.Writable, Peers: c.peers(), Inherit: c.Inherit, Witness: c.Witness,
		TokenIsNew: a.settings.env("LSNODE_TOKEN_IS_NEW") != "", Check: c.Check, Await: c.Await, NodeOnly: c.NodeOnly,
	}
	if err := c.loadSecrets(a, &r); err != nil {
		return err
	}
	return s.Configure(a.ctx, r)
}

// explicitSettings returns the node settings that are on the command line. The --port flag is shorthand for
// --proxy, so its values are returned as a "proxy" setting.
func (c *setupCmd) explicitSettings(k *kong.Context) (all []systemd.Setting, err error) {
	has := func(key string) bool {
		return slices.ContainsFunc(all, func(s systemd.Setting) bool { return s.Key == key })
	}
	for _, p := range k.Path {
		if p.Flag != nil && p.Flag.Name == "config" {
			if p.Resolved {
				continue
			}
			return nil, usagef("setup does not read --config; pass the settings as flags, or edit %s", setup.ConfigFile)
		}
		if p.Flag != nil && !p.Resolved && !traits.Has(p.Flag.Name, traits.NotStored) && !has(p.Flag.Name) {
			all = append(all, settingOf(p.Flag))
		}
	}
	if len(c.Port) > 0 {
		if has("proxy") {
			return nil, usagef("--port is short for --proxy; use only one of them")
		}
		all = append(all, systemd.Setting{Key: "proxy", Values: expandPorts(c.Port), List: true})
	}
	return all, nil
}

// expandPorts converts --port values to --proxy values. For example, "3000" becomes ":80=127.0.0.1:3000".
func expandPorts(ports []string) (all []string) {
	for _, port := range ports {
		listen, application, ok := strings.Cut(port, "=")
		if !ok {
			listen, application = "80", port
		}
		if !strings.Contains(listen, ":") {
			listen = ":" + listen
		}
		if !strings.Contains(application, ":") {
			application = "127.0.0.1:" + application
		}
		all = append(all, listen+"="+application)
	}
	return all
}

// settingOf converts a parsed flag to a setting for the configuration file.
func settingOf(flag *kong.Flag) systemd.Setting {
	value := reflect.Indirect(flag.Target)
	s := systemd.Setting{Key: flag.Name, List: value.Kind() == reflect.Slice}
	if !s.List {
		s.Values = []string{fmt.Sprint(value.Interface())}
		return s
	}
	for i := range value.Len() {
		s.Values = append(s.Values, fmt.Sprint(value.Index(i).Interface()))
	}
	return s
}

// parseVariable implements [setup.CLI.ParseVariable] with the parser of the command line.
func parseVariable(name, value string) []string {
	a := &app{settings: &settings{environ: []string{envName(name) + "=" + value}}}
	args := []string{"setup"}
	parser, err := a.parser(new(cli), onlyCommandOf(args))
	if err != nil {
		return []string{value}
	}
	if k, err := parser.Parse(args); err == nil {
		for _, flag := range k.Flags() {
			if flag.Name == name {
				return settingOf(flag).Values
			}
		}
	}
	return []string{value}
}

// loadSecrets reads the cluster token into r.Token and adds the variables of the --env file to
// r.Environment.
//
// A nonempty LSNODE_TOKEN in the --env file takes precedence over --token and --token-file. That variable is
// never added to r.Environment.
func (c *setupCmd) loadSecrets(a *app, r *setup.Request) (err error) {
	if c.TokenFile != "" && c.Token == a.settings.env(envName("token")) {
		// Let --token-file take precedence over a token from LSNODE_TOKEN, which deploy/hosts.sh sets.
		c.Token = ""
	}
	if r.Token, err = resolveToken(c.Token, c.TokenFile); err != nil || c.Env == "" {
		return err
	}
	var text string
	if c.Env == "-" {
		text, err = textfile.ReadAll(a.in, "standard input", maxConfigFile)
	} else {
		text, err = textfile.Read(c.Env, maxConfigFile)
	}
	if err != nil {
		return fmt.Errorf("read the --env file: %w", err)
	}
	variables, err := systemd.ParseNewDotenv(text)
	if err != nil {
		return fmt.Errorf("read the --env file: %w", err)
	}
	for _, variable := range variables {
		if token, ok := strings.CutPrefix(variable, "LSNODE_TOKEN="); !ok {
			r.Environment = append(r.Environment, variable)
		} else if token != "" {
			r.Token = token
		}
	}
	return nil
}
