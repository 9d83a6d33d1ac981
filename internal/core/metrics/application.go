package metrics

import (
	"github.com/lsnode/lsnode/node/api"
)

// describeApplication creates the gauges for the processes that the node runs.
func (c *statusCollector) describeApplication(d describer) {
	c.applicationUp = d("application_up",
		"1 if the process of --exec or --exec-primary is running and has passed its health check; "+
			"absent unless it should run on this node.", "process")
	c.applicationFailures = d("application_failures",
		"Consecutive runs of the process that have failed; reset once it stays up for 30 seconds.", "process")
}

func (c *statusCollector) collectApplication(st api.Status, set gauges) {
	for process, app := range map[string]*api.Application{"exec": st.Application, "exec-primary": st.JobWorker} {
		if app != nil && app.State != api.ApplicationStopped {
			servesInDeploy := process == "exec" && app.Deploy != nil && app.Deploy.Serving
			set(c.applicationUp, boolToFloat(app.State == api.ApplicationRunning || servesInDeploy), process)
			set(c.applicationFailures, float64(app.Failures), process)
		}
	}
}
