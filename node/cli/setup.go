//go:build linux && cgo

package cli

import (
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"slices"
	"strings"

	"github.com/alecthomas/kong"

	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/internal/host/systemd"
)

type setupCmd struct {
	joinCmd `embed:""`
	User    string   `help:"Run the node as this user, who has to be the application's. Default: as it is, or lsnode." placeholder:"USER" group:"Service:"`
	Port    []string `help:"Answer on PORT, by default 80, for the application that listens on port APP of this host: short for --proxy. Repeat for more." placeholder:"[PORT=]APP" sep:"none" group:"Service:"`
	Env     string   `help:"Put the lines of this file, NAME=VALUE, into the service's environment: a store's credentials, say. LSNODE_TOKEN there is the cluster's token. -: standard input." placeholder:"FILE" group:"Service:"`
	Await   bool     `help:"Change nothing: wait until the node does all that its configuration says, and say what it doesn't." group:"Service:"`
}

// Run implements "lsnode setup".
func (c *setupCmd) Run(a *app, k *kong.Context) error {
	if os.Getuid() != 0 {
		return errors.New("set this host up: only root can: say it with sudo")
	}
	s, err := a.openService()
	if err != nil {
		return fmt.Errorf("look at this host: %w", err)
	}
	if c.Await {
		return s.await()
	}
	given, err := c.explicitSettings(k)
	if err != nil {
		return err
	}
	if err := c.loadSecrets(s); err != nil {
		return err
	}
	changed, err := s.apply(given, c.User)
	if err != nil {
		return fmt.Errorf("set this host up: %w", err)
	}
	summary := "nothing to change"
	switch {
	case s.fresh:
		summary = "set up"
	case len(changed) > 0:
		summary = "changed " + strings.Join(changed, ", ")
	}
	_, err = fmt.Fprintln(a.out, summary)
	return err
}

// explicitSettings returns the node settings that are on the command line, with --port expanded to --proxy.
func (c *setupCmd) explicitSettings(k *kong.Context) (all []systemd.Setting, err error) {
	has := func(key string) bool {
		return slices.ContainsFunc(all, func(s systemd.Setting) bool { return s.Key == key })
	}
	// These flags are not written to the configuration file.
	own := []string{"help", "user", "port", "env", "await", "token", "token-file"}
	for _, p := range k.Path {
		if p.Flag != nil && p.Flag.Name == "config" {
			if p.Resolved {
				continue
			}
			return nil, usagef("setup does not read --config: pass the settings as flags, or edit %s", serviceConfig)
		}
		if p.Flag != nil && !p.Resolved && !slices.Contains(own, p.Flag.Name) && !has(p.Flag.Name) {
			all = append(all, settingOf(p.Flag))
		}
	}
	if len(c.Port) > 0 {
		if has("proxy") {
			return nil, usagef("--port is short for --proxy: give one of them")
		}
		all = append(all, systemd.Setting{Key: "proxy", Values: expandPorts(c.Port), List: true})
	}
	// SQLite connections opened on a follower stay read-only, so by default restart the application when its
	// node becomes primary.
	if has("exec") && !has("exec-restart") {
		all = append(all, systemd.Setting{Key: "exec-restart", Values: []string{node.RestartPromote}})
	}
	return all, nil
}

// expandPorts converts --port values to --proxy values.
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

// loadSecrets sets s.givenToken from --token or --token-file, and adds the variables of the --env file to
// s.environment. LSNODE_TOKEN in that file is not added; if it is nonempty, it overrides the token flags.
func (c *setupCmd) loadSecrets(s *service) (err error) {
	if s.givenToken, err = resolveToken(c.Token, c.TokenFile); err != nil || c.Env == "" {
		return err
	}
	in := s.app.in
	if c.Env != "-" {
		f, err := os.Open(c.Env)
		if err != nil {
			return fmt.Errorf("read the service's environment: %w", err)
		}
		defer f.Close() // The file is read-only, so a Close error does not matter.
		in = f
	}
	text, err := io.ReadAll(io.LimitReader(in, maxConfigFile))
	if err != nil {
		return fmt.Errorf("read the service's environment: %w", err)
	}
	var lines []string
	for line := range strings.Lines(string(text)) {
		if token, ok := strings.CutPrefix(strings.TrimSpace(line), "LSNODE_TOKEN="); !ok {
			lines = append(lines, line)
		} else if token != "" {
			s.givenToken = token
		}
	}
	s.environment = systemd.Environment(s.environment, lines)
	return nil
}
