package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// ApplicationState is the state of the application that a node runs with --exec.
type ApplicationState string

// The states of an application.
const (
	// ApplicationStopped means that the application is not supposed to run on this node at present.
	ApplicationStopped    ApplicationState = "stopped"
	ApplicationStarting   ApplicationState = "starting" // the application is starting and is not yet healthy
	ApplicationRunning    ApplicationState = "running"
	ApplicationRestarting ApplicationState = "restarting" // "lsnode restart-app" is restarting the application
	ApplicationFailing    ApplicationState = "failing"    // the process has failed, or a job worker cannot start
	// ApplicationUnknown is reported for another node that is unreachable.
	ApplicationUnknown ApplicationState = "unknown"
)

// Application is the status of a process that a node runs with --exec or --exec-primary.
type Application struct {
	State    ApplicationState `json:"state"`
	PID      int              `json:"pid,omitempty"`      // omitted while no process is running
	Since    time.Time        `json:"since,omitzero"`     // time of the last start or exit
	Failures int              `json:"failures,omitempty"` // number of consecutive runs that have failed
	Error    string           `json:"error,omitempty"`    // the last failure, or why the health check fails
	// Warning is set if "lsnode once" may have skipped migrations when this process started, or may repeat a script.
	Warning string `json:"warning,omitempty"`
	// Deploy is set in the state ApplicationRestarting.
	Deploy *Deploy `json:"deploy,omitempty"`
}

// Deploy describes the deploy that is in progress on a node.
type Deploy struct {
	Step  DeployStep `json:"step"`
	Since time.Time  `json:"since"` // when the step began; a migration counts from the release's start
	// Serving means that a healthy release is running, and WritesHeld that writes nevertheless wait for a migration.
	Serving    bool `json:"serving,omitempty"`
	WritesHeld bool `json:"writes_held,omitempty"`
	// PID and Error are the process and the last failed health check of a new release that runs beside the previous one.
	PID   int    `json:"pid,omitempty"`
	Error string `json:"error,omitempty"`
}

// DeployStep is a step of a deploy, in words for display.
type DeployStep string

// The steps of a deploy, in their order. A deploy skips those that do not apply.
const (
	DeployWaiting        DeployStep = "waiting for an earlier migration"
	DeployStoppingWorker DeployStep = "stopping the job worker"
	DeployDraining       DeployStep = "waiting for the running requests"
	DeployStarting       DeployStep = "starting the new release"
	DeployMigrating      DeployStep = "running the command of lsnode once"
	DeployStartingWorker DeployStep = "starting the job worker"
	DeployRetiring       DeployStep = "stopping the previous release"
)

// RestartApp is a request to restart the application.
type RestartApp struct {
	Node    string        // name or ID of the node on which to restart the application; empty means all nodes
	Timeout time.Duration // time limit for each host
	// AfterFailure means that the restart replaces a release that has failed after it started together with its node. The
	// primary then counts failed writes again, as after a failed restart.
	AfterFailure bool
	// Database and Bookmark, if set, name a commit, such as a rollback. Each host restarts only once its replica shows that
	// commit. If a host lacks it after a minute, the others restart, and the request fails.
	Database, Bookmark string
}

// Values of RestartStep.Step.
const (
	RestartBegun   = "restarting" // the restart on Node has begun; repeated with Text if the application waits
	RestartHealthy = "restarted"  // the application on Node is healthy again; Text may hold a warning
	RestartSkipped = "skipped"    // nothing was restarted on Node; Text gives the reason
	RestartDone    = "done"       // final step: the request has succeeded
	RestartFailed  = "failed"     // final step: the request has failed; Text gives the reason
)

// RestartStep reports the progress of a [RestartApp] request.
type RestartStep struct {
	Step   string `json:"step"`
	Node   string `json:"node,omitempty"`
	Text   string `json:"text,omitempty"`
	Output string `json:"output,omitempty"` // the last output of an application that has failed
	// Seconds is how long the restart took on one node, and is set only if Step is RestartHealthy. It runs from
	// when lsnode began to replace the application until the application was healthy.
	Seconds float64 `json:"seconds,omitempty"`
	// Kept is set with RestartFailed if the new release has failed beside the previous one, whose settings Node has kept.
	Kept bool `json:"kept,omitempty"`
}

// RestartApp restarts the application that the nodes run with --exec. It passes each intermediate step to the
// report callback, and returns the final step, which may be RestartFailed. It returns an error if the request
// fails. It also returns an error if the node disconnects or sends nothing for 30 seconds; the outcome is then
// unknown.
func (c *Client) RestartApp(ctx context.Context, req RestartApp, report func(RestartStep)) (RestartStep, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(onceIdleTimeout, cancel)
	defer idle.Stop()
	query := url.Values{"node": {req.Node}}
	if req.Timeout != 0 {
		query.Set("timeout", req.Timeout.String())
	}
	if req.AfterFailure {
		query.Set("after_failure", "true")
	}
	path := "/v1/restart-app"
	if req.Database != "" { // An older node rejects this path. It would ignore a mere parameter, and restart too early.
		path = databasePath(req.Database, "restart-app")
		query.Set("bookmark", req.Bookmark)
	}
	resp, err := c.open(ctx, request{method: http.MethodPost, path: path, query: query})
	if err != nil {
		return RestartStep{}, err
	}
	defer resp.Body.Close()
	for in := bufio.NewReader(io.LimitReader(resp.Body, maxResponse)); ; {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return RestartStep{}, fmt.Errorf("read the response of the node at %s: %w", c.Address, err)
		}
		idle.Reset(onceIdleTimeout)
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var step RestartStep
		if err := json.Unmarshal(line, &step); err != nil {
			return RestartStep{}, fmt.Errorf("decode the response of the node at %s: %w", c.Address, err)
		}
		if step.Step == RestartDone || step.Step == RestartFailed {
			return step, nil
		}
		report(step)
	}
}
