//go:build linux && cgo

package setup

import (
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/traits"
	"github.com/lsnode/lsnode/internal/sys/systemd"
)

// describeSource returns the facts with which a new host can tell how it differs from this one.
func (s *Service) describeSource() siteSource {
	source := siteSource{Addresses: interfaceAddresses()}
	source.Host, _ = os.Hostname() // only for messages
	for _, key := range traits.With(traits.Address) {
		address := s.installed.settings.value(key)
		if host, _, _ := net.SplitHostPort(address); isHostSpecific(address) && !slices.Contains(source.Addresses, host) {
			source.Addresses = append(source.Addresses, host)
		}
	}
	generated := []string{serviceUser, servicePaths, servicePlain, serviceMounts}
	for _, name := range systemd.DropInNames(s.path(serviceDropIns)) {
		if !slices.Contains(generated, filepath.Join(serviceDropIns, name)) {
			source.DropIns = append(source.DropIns, name)
		}
	}
	return source
}

// interfaceAddresses returns this host's IP addresses, except the loopback and link-local ones.
func interfaceAddresses() (all []string) {
	addresses, _ := net.InterfaceAddrs() // only for warnings
	for _, address := range addresses {
		if network, ok := address.(*net.IPNet); ok && network.IP.IsGlobalUnicast() {
			all = append(all, network.IP.String())
		}
	}
	return all
}

// reportSource warns of the source's drop-ins that this host lacks, and of inherited values with the source's address.
func (v view) reportSource() {
	source := v.site.Source
	for _, name := range source.DropIns {
		if path := filepath.Join(serviceDropIns, name); !pathExists(v.path(path)) {
			v.notef("warning: this host lacks %s, which %s has; copy it, and run \"systemctl daemon-reload\" and \"systemctl restart lsnode\"",
				path, source.Host)
		}
	}
	own := interfaceAddresses()
	for _, address := range source.Addresses {
		if slices.Contains(own, address) {
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(v.settings.file)) {
			if !v.passed.has(key) && mentions(v.settings.storedValue(key), address) {
				v.notef("warning: the setting %s has %s, an address of %s; if this host needs its own there, pass --%[1]s", key, address, source.Host)
			}
		}
		for _, variable := range v.settings.variables {
			if name, value, _ := strings.Cut(variable, "="); !slices.Contains(v.request.Environment, variable) && mentions(value, address) {
				v.notef("warning: the variable %s has %s, an address of %s; if this host needs its own there, pass --env", name, address, source.Host)
			}
		}
	}
}

// mentions reports whether text has the address as a whole, and not only a longer one.
func mentions(text, address string) bool {
	found, err := regexp.MatchString(`(^|[^\w.-])`+regexp.QuoteMeta(address)+`($|[^\w.-])`, text)
	return err == nil && found
}
