package status

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/config"
)

// maxNamedDatabases limits the names in a notice, because there can be thousands.
const maxNamedDatabases = 10

// servesAsPrimary reports whether a node can become primary, and its flags show that an application then writes there.
func servesAsPrimary(c *config.Config) bool {
	promotable := !c.Witness && !c.Nonvoter && !c.NoPromote
	return promotable && (c.HasApplication() || len(c.Proxies) > 0 || c.Hooks.OnPromote != "")
}

// dataDirNotice returns a notice if the application may not find some replicas, because they have no --db flag. It is
// not a problem, because the application may not use those databases.
func dataDirNotice(node string, n Names, c *config.Config) []api.Finding {
	if c == nil || !servesAsPrimary(c) {
		return nil
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(n.Unconfigured)), func(name string) bool {
		return len(c.ProxyDatabases) > 0 && !slices.Contains(c.ProxyDatabases, name)
	})
	if len(names) == 0 {
		return nil
	}
	list := strings.Join(names[:min(len(names), maxNamedDatabases)], ", ") +
		when(len(names) > maxNamedDatabases, " and %d more", len(names)-maxNamedDatabases)
	return []api.Finding{{Kind: health.KindDatabase, Node: node, Code: health.CodeInDataDir,
		Message: fmt.Sprintf("%s stores %s in its data directory, so its application may create separate files that are not replicated",
			node, list),
		Remedy: "restart " + node + " with --db NAME=PATH for every database of the application, or pass all those flags to lsnode setup there"}}
}
