//go:build linux && cgo

package setup

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/internal/host/systemd"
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
var unsharedKeys = []string{
	"name", "advertise", "data-dir", "peers", "bootstrap-expect", "token", "token-file", "witness", "nonvoter",
	"ephemeral", "no-promote", "priority", "take", "replace", "archive-votes", "adopt-archive",
}

// shared returns the settings that other hosts can copy from this one.
func (s *Service) shared() (shared sharedSettings, err error) {
	keys := slices.Clone(unsharedKeys)
	for _, key := range []string{"listen", "http"} {
		host, _, _ := net.SplitHostPort(s.value(key))
		if ip := net.ParseIP(host); host != "" && host != "localhost" && !ip.IsUnspecified() && !ip.IsLoopback() {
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

// inheritFrom applies the output of "lsnode setup --export" in a file. An empty file has no effect.
func (s *Service) inheritFrom(path string) error {
	data, err := os.ReadFile(path)
	if err != nil || len(data) == 0 {
		return err
	}
	var shared sharedSettings
	if json.Unmarshal(data, &shared) != nil { // Do not wrap the decoder's error, which could quote a secret.
		return fmt.Errorf("%s is not the output of \"lsnode setup --export\"", path)
	}
	return s.inherit(shared)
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
	s.environment.Set(shared.Environment...)
	s.user, s.writable, s.inherited = shared.User, shared.Writable, true
	s.inheritedPrivate = shared.Private
	s.sandbox = shared.Sandbox
	return s.parseConfig()
}
