package lifecycle

import "testing"

func TestPhase(t *testing.T) {
	running := func(f Facts) Facts { f.Wanted, f.Running = true, true; return f }
	for name, c := range map[string]struct {
		facts Facts
		want  Phase
	}{
		"runs only on the primary":    {Facts{}, Unknown},
		"port still closed":           {running(Facts{}), Starting},
		"web server waits for code":   {running(Facts{Status: 502}), Starting},
		"never loads":                 {running(Facts{Status: 503, Overdue: true}), Failing},
		"check has the wrong port":    {running(Facts{Overdue: true}), Unknown},
		"healthy":                     {running(Facts{Healthy: true, Overdue: true, Failures: 3}), Serving},
		"rejects the check's host":    {running(Facts{Status: 400, Overdue: true}), Serving},
		"server error":                {running(Facts{Status: 500}), Failing},
		"drained":                     {running(Facts{Healthy: true, Draining: true}), Restarting},
		"promoted":                    {running(Facts{Healthy: true, Promoted: true}), Restarting},
		"old process is exiting":      {Facts{Wanted: true, Healthy: true}, Restarting},
		"first crash":                 {Facts{Wanted: true, Failures: 1, BackingOff: true, Promoted: true}, Starting},
		"loads after the first crash": {running(Facts{Failures: 1}), Starting},
		"second crash":                {Facts{Wanted: true, Failures: 2, BackingOff: true, Promoted: true}, Failing},
		"loads after the second":      {running(Facts{Failures: 2, Status: 502}), Retrying},
		"promoted after failures":     {running(Facts{Failures: 5, FirstRun: true}), Starting},
		"that first run may hang":     {running(Facts{Failures: 5, FirstRun: true, Inconclusive: true}), Starting},
		"stops for that first run":    {Facts{Wanted: true, Failures: 5, FirstRun: true}, Restarting},
		"that first run has failed":   {Facts{Wanted: true, Failures: 6, FirstRun: true, BackingOff: true}, Failing},
		"broken release in a deploy":  {running(Facts{Trial: true, Deploying: true, Status: 500}), Restarting},
		"long migration":              {running(Facts{Trial: true, Deploying: true, Overdue: true}), Restarting},
		"failed migration":            {Facts{Wanted: true, Trial: true, Deploying: true, Failures: 1, BackingOff: true}, Failing},
		"failed migration runs again": {running(Facts{Trial: true, Deploying: true, Failures: 1}), Retrying},
		"shutdown":                    {running(Facts{Healthy: true, Stopping: true, Draining: true}), Stopping},
	} {
		if got := c.facts.Phase(); got != c.want {
			t.Errorf("%s: phase %d, want %d", name, got, c.want)
		}
	}
}
