//go:build linux && cgo

package setup

import (
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node/api"
)

// preview returns the result of --check. Its second line names the settings that would change, and its third the process
// that would start. It has no values, because they can hold secrets.
func (v view) preview(p servicePlan) string {
	changes := "would change " + strings.Join(slices.Concat(p.changed, p.stored), ", ")
	switch {
	case v.installed.fresh, v.inherited:
		changes = "would configure this host"
	case len(p.changed)+len(p.stored) == 0:
		changes = "would change nothing"
	}
	restart := "would restart nothing"
	runs := func(p *api.Application) bool { return p != nil && p.State != api.ApplicationStopped } // a standby only stores the settings
	switch {
	case p.deployTo != nil && (runs(p.deployTo.Application) || runs(p.deployTo.JobWorker)):
		restart = "would restart the application"
	case p.deployTo != nil:
	case !systemd.Active():
		restart = "would start the node"
	case v.needsRestart(p.files()):
		restart = "would restart the node"
	}
	return "checks passed\n" + changes + "\n" + restart
}
