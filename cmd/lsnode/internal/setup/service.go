//go:build linux && cgo

package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/internal/sys/ownedfile"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/internal/sys/textfile"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

// CLI lists everything that this package needs from the command line.
type CLI struct {
	Flags   []string                 // the names of all flags
	EnvName func(flag string) string // the environment variable of a flag
	// Parse returns the values of each key in the text of [ConfigFile].
	Parse func(text string, environ []string) (map[string][]string, error)
	// ParseVariable returns the values that a flag's environment variable gives it, spelled as in [Request.Settings].
	// It returns an invalid value unchanged.
	ParseVariable func(flag, value string) []string
	// Check validates a configuration file. The command that the file is for is "run" or "join".
	Check func(path string, environ []string) (cfg node.Config, command string, err error)

	// Ready is the check of "lsnode health". unmade names the databases that no application has created yet.
	Ready      func(context.Context, *api.Client) (summary string, unmade []string, err error)
	RestartApp func(dataDir string, req api.RestartApp) (restarted bool, err error)
	// Warned, if set, reports whether RestartApp has printed a warning with the given text.
	Warned func(text string) bool

	Out       io.Writer                          // receives results
	Messagef  func(format string, values ...any) // prints warnings and progress
	Printable func(string) string                // makes a node's text safe to print on one line
}

// UsageError is an error in the syntax of a requested setting.
type UsageError struct{ error }

// Further paths used on a host that runs lsnode as a systemd service.
const (
	serviceToken   = "/etc/lsnode/cluster.token"
	serviceDropIns = systemd.DropInDir
	serviceUser    = serviceDropIns + "/user.conf"
	servicePaths   = serviceDropIns + "/" + systemd.SandboxFile
	servicePlain   = serviceDropIns + "/" + systemd.PlainFile
	serviceMounts  = serviceDropIns + "/mounts.conf"
	// servicePrevious holds a copy of the previous configuration file while a deploy of the application is
	// unfinished.
	servicePrevious = ConfigFile + ".previous"
	// servicePreviousEnv is the corresponding copy of the environment file. It counts only while servicePrevious
	// exists.
	servicePreviousEnv = EnvironmentFile + ".previous"
)

// packageUser is the system user that the lsnode OS package creates. The service runs as this user by
// default.
const packageUser = "lsnode"

// host is the machine that runs the service. Its methods do not depend on the settings.
type host struct {
	root string // the directory that stands for "/" in the paths of the service's own files
	cli  CLI
}

// installation is the content of the service's files and data directory. It never changes.
type installation struct {
	settings        settings
	environmentFile string // as on disk, whereas settings has it as setup would write it
	// previous and previousEnv are the configuration and the environment from before an unfinished deploy. Without such a
	// deploy, previous is empty, and previousEnv equals environmentFile.
	previous, previousEnv string

	user     string   // the user that the service runs as; empty if not configured
	writable []string // the directories of --writable
	sandbox  systemd.Choice
	// fresh is true if "lsnode setup" has not configured this host yet. The sign is that the configuration file
	// lacks the "token-file" key, which setup always writes.
	fresh bool

	member  bool   // the node belongs to a cluster
	cluster string // the ID of that cluster
	token   string // the token of the cluster that the node is in or will join; empty if none
}

// Service is this host's lsnode systemd service, as [Open] found it. Its methods change the host, but never the Service.
// Open it again to see their result.
type Service struct {
	host
	installed installation
}

// Open reads the service's current configuration, environment, user and token. The service's own files and its default
// data directory are under root, which is "/" on a real host. Paths in the settings are used as they are.
func Open(root string, cli CLI) (*Service, error) {
	h := host{root: root, cli: cli}
	var errs []error
	optional := func(text []byte, err error) string {
		if !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
		return string(text)
	}
	read := func(path string) string { return optional(os.ReadFile(path)) }
	// Only lsnode reads these files, so they may have a byte order mark.
	readText := func(path string) string {
		text, err := textfile.Read(path, maxSiteFile)
		return optional([]byte(text), err)
	}
	paths := read(h.path(servicePaths))
	in := installation{
		environmentFile: read(h.path(EnvironmentFile)),
		previous:        readText(h.path(servicePrevious)),
		user:            systemd.UserOf(read(h.path(serviceUser))),
		writable:        systemd.ExtraOf(paths),
		sandbox:         installedChoice(systemd.ChoiceOf(paths), pathExists(h.path(servicePlain))),
	}
	in.previousEnv = in.environmentFile
	if in.previous != "" {
		in.previousEnv = cmp.Or(read(h.path(servicePreviousEnv)), in.environmentFile)
	}
	var parseErr, clusterErr error
	in.settings, parseErr = cli.parseSettings(readText(h.path(ConfigFile)), in.environmentFile)
	in.fresh = in.settings.storedValue("token-file") == ""
	dataDir := h.dataDirOf(in.settings)
	in.cluster, clusterErr = identity.ClusterOf(dataDir)
	in.member = in.cluster != ""
	if in.member {
		// Once the host has joined a cluster, use the token in the data directory, which follows token
		// rotations. The copy in /etc/lsnode may be outdated.
		in.token = strings.TrimSpace(optional(ownedfile.Read(dataDir, api.TokenFile)))
	} else {
		in.token = strings.TrimSpace(readText(h.path(serviceToken)))
	}
	return &Service{host: h, installed: in}, errors.Join(append(errs, parseErr, clusterErr)...)
}

// Joined reports whether the node belonged to a cluster when the service was opened.
func (s *Service) Joined() bool { return s.installed.member }

// path returns the location of one of the service's own files, such as [ConfigFile].
func (h host) path(standard string) string { return filepath.Join(h.root, standard) }

// dataDirOf returns the data directory of a node with the given settings.
func (h host) dataDirOf(s settings) string { return cmp.Or(s.value("data-dir"), h.path(DataDir)) }

// dataDir returns the installed node's data directory.
func (s *Service) dataDir() string { return s.dataDirOf(s.installed.settings) }

// notef prints one line that may quote a file or a setting, without control characters and the secrets among the variables.
func (h host) notef(variables []string, format string, values ...any) {
	h.cli.Messagef("%s\n", h.cli.Printable(systemd.Redact(fmt.Sprintf(format, values...), variables)))
}

// secrets returns the variables and the token, as NAME=VALUE.
func (in installation) secrets() []string {
	previous := systemd.ReadEnvironment(in.previousEnv)
	return slices.Concat(in.settings.variables, previous.Variables(), []string{"TOKEN=" + in.token})
}

// Redact removes the service's secrets from err. An error may quote logs, servers or the application, any of which can
// repeat a secret.
func (s *Service) Redact(err error) error { return redact(err, s.installed.secrets()) }

// redact removes the secrets among the variables from err, which may be nil.
func redact(err error, variables []string) error {
	if err == nil {
		return nil
	}
	if text := systemd.Redact(err.Error(), variables); text != err.Error() {
		return errors.New(text)
	}
	return err
}

func pathExists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist)
}
