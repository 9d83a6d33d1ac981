//go:build linux && cgo

package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
)

// sharedSettings holds the settings that a new host copies from a cluster member. The script deploy/hosts.sh
// passes them from "lsnode setup --export" on the member to "lsnode setup --inherit" on the new host. They can
// contain secrets.
type sharedSettings struct {
	Config      string   `json:"config"`      // text of the configuration file
	Environment []string `json:"environment"` // as NAME=VALUE
	User        string   `json:"user"`
	Writable    []string `json:"writable"`
	Private     bool     `json:"private,omitempty"` // other users may not read the configuration file

	Sandbox systemd.Choice `json:"sandbox,omitempty"`
}

// unsharedKeys lists the settings that are left out when "lsnode setup" copies one host's configuration to a
// new host. They describe a single host, or request a one-time action.
var unsharedKeys = traits.With(traits.OneHost | traits.OneStart | traits.Bootstrap)

// shared returns the settings that other hosts can copy from this one.
func (s *Service) shared() (shared sharedSettings, err error) {
	keys := slices.Clone(unsharedKeys)
	for _, key := range traits.With(traits.Address) {
		if isHostSpecific(s.installed.settings.storedValue(key)) {
			keys = append(keys, key)
		}
	}
	in := s.installed
	shared = sharedSettings{User: in.user, Writable: in.writable, Sandbox: in.sandbox, Private: s.installedConfig().Mode&otherUsers == 0}
	isCommand := func(variable string) bool { return strings.HasPrefix(variable, "COMMAND=") }
	shared.Environment = slices.DeleteFunc(s.cli.withoutSettings(in.settings.variables, keys), isCommand)
	if shared.Config, err = systemd.Edit(in.settings.text, removals(keys)); err != nil {
		return shared, err
	}
	return s.withClusterHTTPS(shared)
}

// Export prints, as JSON, the settings that a new host can copy from this one. On a witness (a voter that
// stores no databases), it prints nothing. A witness has no database settings, so its configuration is not a
// useful template.
func (s *Service) Export() error {
	if s.installed.settings.storedValue("witness") == "true" {
		return nil
	}
	shared, err := s.shared()
	if err != nil {
		return err
	}
	return json.NewEncoder(s.cli.Out).Encode(shared)
}

// readInherited returns the content of the file of --inherit, in one of its two formats.
func (s *Service) readInherited(r Request) (*siteFile, *sharedSettings, error) {
	// deploy/hosts.sh passes --bootstrap-expect and a file to every host. The file is empty if there is nothing to copy.
	fromScript := flags(r.Settings).has("bootstrap-expect")
	site, shared, err := readExport(r.Inherit)
	switch {
	case errors.Is(err, errEmptyExport) && fromScript:
		return nil, nil, nil
	case err != nil:
		return nil, nil, fmt.Errorf("read --inherit %s: %w", r.Inherit, err)
	case site == nil && !fromScript:
		s.notef(s.installed.settings.variables,
			"warning: %s was exported without -o, so it lacks the token, and applies only to a host's first setup; use %s", r.Inherit, exportCommand)
	}
	return site, shared, nil
}
