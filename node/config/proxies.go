package config

import (
	"fmt"
	"slices"

	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/walstream"
)

// validateProxies checks the proxy routes, databases and rules.
func (c Config) validateProxies() (errs []error) {
	for i, route := range c.Proxies {
		if err := route.Validate(); err != nil {
			errs = append(errs, fmt.Errorf("proxy %s=%s: %w", route.Listen, route.Target, err))
		}
		if slices.ContainsFunc(c.Proxies[:i], func(r proxy.Route) bool { return r.Listen == route.Listen }) {
			errs = append(errs, fmt.Errorf("proxy %s: two proxies listen on this address", route.Listen))
		}
	}
	for _, name := range c.ProxyDatabases {
		if !walstream.ValidName(name) {
			errs = append(errs, fmt.Errorf("--proxy-db %q: invalid database name", name))
		}
	}
	return append(errs, c.ProxyRules.Validate())
}
