//go:build linux && cgo

package setup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/internal/host/systemd"
	"github.com/lsnode/lsnode/node/internal/traits"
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
		if isHostSpecific(s.value(key)) {
			keys = append(keys, key)
		}
	}
	var remove []systemd.Setting
	names := []string{"COMMAND"}
	for _, key := range keys {
		remove, names = append(remove, systemd.Setting{Key: key, Remove: true}), append(names, s.cli.EnvName(key))
	}
	shared = sharedSettings{User: s.user, Writable: s.writable, Sandbox: s.sandbox, Private: s.installedConfig().Mode&otherUsers == 0}
	shared.Environment = slices.DeleteFunc(s.environment.Variables(), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return slices.Contains(names, name)
	})
	shared.Config, err = systemd.Edit(s.text, remove)
	return shared, err
}

// Export prints, as JSON, the settings that a new host can copy from this one. On a witness (a voter that
// stores no databases), it prints nothing. A witness has no database settings, so its configuration is not a
// useful template.
func (s *Service) Export() error {
	if s.value("witness") == "true" {
		return nil
	}
	shared, err := s.shared()
	if err != nil {
		return err
	}
	return json.NewEncoder(s.cli.Out).Encode(shared)
}

// inheritFrom applies the file of --inherit, and returns the request with the additions of a site file.
func (s *Service) inheritFrom(ctx context.Context, r Request) (Request, error) {
	// deploy/hosts.sh passes --bootstrap-expect and a file to every host. The file is empty if there is nothing to copy.
	fromScript := r.sets("bootstrap-expect")
	site, shared, err := readExport(r.Inherit)
	switch {
	case errors.Is(err, errEmptyExport) && fromScript:
		return r, nil
	case err != nil:
		return r, fmt.Errorf("read --inherit %s: %w", r.Inherit, err)
	case site != nil:
		return s.inheritSite(ctx, r, site)
	case !fromScript:
		s.notef("warning: %s was exported without -o, so it lacks the token, and applies only to a host's first setup; use %s",
			r.Inherit, exportCommand)
	}
	if s.fresh && !s.member && !r.Witness && s.value("witness") != "true" {
		// Without --await, a released script may rely on starting a new cluster from such a file.
		if r.Await && !r.joins() && r.Token == "" {
			return r, UsageError{fmt.Errorf("%s has no token, so this host would start a separate cluster; create the file with %s",
				r.Inherit, exportCommand)}
		}
		if err := s.inherit(*shared); err != nil {
			return r, fmt.Errorf("copy the settings of a member: %w", err)
		}
	}
	return r, nil
}

// inherit merges the settings that another member exported into s. It changes nothing on disk.
func (s *Service) inherit(shared sharedSettings) (err error) {
	// Remove the example "db" entry from the packaged configuration file before merging in the settings
	// exported by another member. Those settings may have no "db" entry to overwrite the example.
	if s.text, err = systemd.Edit(s.text, []systemd.Setting{{Key: "db", Remove: true}}); err != nil {
		return err
	}
	if s.text, err = systemd.Merge(s.text, shared.Config); err != nil {
		return err
	}
	return s.useShared(shared)
}

// useShared applies the parts of shared other than the configuration, which s.text must already have.
func (s *Service) useShared(shared sharedSettings) error {
	s.environment.Set(shared.Environment...)
	s.user, s.writable, s.inherited = shared.User, shared.Writable, true
	s.inheritedPrivate = shared.Private
	s.sandbox = shared.Sandbox
	return s.parseConfig()
}
