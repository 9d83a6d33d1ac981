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
	"strconv"
	"time"
)

// Once describes a command, such as a migration, that must run only once in the cluster.
type Once struct {
	// ID identifies the task, and is typically a release version. The command runs once for all hosts that pass
	// the same ID.
	ID        string
	Command   string   // the command, for display
	Digest    string   // digest of the full command, to detect an ID that is reused for a different command
	Databases []string // databases that the command changes; empty means all
	// Retry runs the command again even if an earlier, unsuccessful attempt changed the databases.
	Retry     bool
	UnderExec bool // the caller is part of the application that the node runs with --exec
	Group     int  // with UnderExec, the process group of the release that calls; 0 if unknown
	Promote   bool // with UnderExec, make this node primary if no host has attempted the task
	// EveryDeploy runs a successful command again after a change of Dir, and after "lsnode restart-app".
	EveryDeploy bool
	Dir         string // the caller's working directory, without symbolic links; empty if unknown
	// Checksum means that ID is a checksum of the command and of Files files, rather than chosen by the user.
	Checksum bool
	Files    int
	// Portable is the checksum without the host's interpreter, if ID covers one. A task with the same value counts
	// as this task; see [OnceStep.ID].
	Portable string
	// OfferRollback requests the step OnceRan.
	OfferRollback bool
}

// Values of OnceStep.Step: the node's instructions to a client that has asked to run a command.
const (
	OnceWaiting = "waiting" // keep waiting; Text gives the reason
	OnceRun     = "run"     // run the command now and report the result with [Client.EndOnce]
	OnceStop    = "stop"    // stop the running command, because it can no longer write to the databases
	// OnceDone means that the run-once command, such as a migration, has succeeded and that this node has its
	// changes.
	OnceDone = "done"
	// OnceFailed means that a run-once command, such as a migration, failed or was interrupted on some host, or
	// cannot be run. [OnceStep.Text] gives the reason.
	OnceFailed = "failed"
	// OnceRan follows [Client.EndOnce] if [Once].OfferRollback is set and there is an archive. It has Points or Since only if
	// the databases have changed during the command.
	OnceRan = "ran"
)

// OnceStep is one instruction from the node to an "lsnode once" client, such as to wait or to run its
// migration. The node sends these instructions as a stream. The stream continues after OnceWaiting and OnceRun,
// and ends after any other instruction.
type OnceStep struct {
	Step    string `json:"step"`
	Text    string `json:"text,omitempty"`    // human-readable description
	Attempt uint64 `json:"attempt,omitempty"` // attempt number, set for OnceRun
	// ID is set with OnceRun to the task's ID for [OnceEnd]. It can differ from the request's only with [Once.Portable].
	ID string `json:"id,omitempty"`
	// Points maps each database's name to its TXID before the run-once command, such as a migration, started.
	// Rolling the database back to that TXID undoes the command.
	Points map[string]string `json:"points,omitempty"`
	// Bookmarks maps each database's name to its position after the run-once command succeeded.
	Bookmarks map[string]string `json:"bookmarks,omitempty"`
	// The Since field is the start time of a run-once command, such as a migration. Rolling the databases back
	// to this time undoes the command. The field is set instead of Points when there are too many databases to
	// give each its own rollback point.
	Since time.Time `json:"since,omitzero"`
	// Warning is set with OnceRun or OnceDone if the release's checksum may miss new migrations or repeat a script.
	Warning string `json:"warning,omitempty"`
	// EveryDeploy confirms with OnceDone that the node applied [Once.EveryDeploy].
	EveryDeploy bool `json:"everyDeploy,omitempty"`
	// MayFail is set with OnceRun if a deploy returns to an earlier release. A failure of the command is then only a
	// warning.
	MayFail bool `json:"mayFail,omitempty"`
	// Interrupted is set with OnceRun if the command repeats an interrupted attempt that may have committed something. It has
	// that attempt's Text, and its Points or Since.
	Interrupted *OnceStep `json:"interrupted,omitempty"`
}

// OnceEnd reports the result of a command that runs once per cluster, such as a migration.
type OnceEnd struct {
	ID      string
	Attempt uint64
	Status  int // exit status; 0 means success
	// Databases lists the databases that the command changes, as in [Once].Databases. Empty means all.
	Databases []string
}

// onceIdleTimeout is how long [Client.Once] and [Client.RestartApp] wait for a line of the response before
// they consider the node dead.
const onceIdleTimeout = 30 * time.Second

// OnceEnded is the response to an [OnceEnd] request.
type OnceEnded struct {
	// Bookmarks maps each database's name to its position after the run-once command succeeded.
	Bookmarks map[string]string `json:"bookmarks"`
}

// Once asks the node whether this client should run a command, such as a migration, that must run only once in
// the cluster. The callback receives the node's instructions, such as to wait or to run the command.
//
// The call ends in one of these ways:
//   - The node sends OnceDone, OnceFailed, OnceStop or OnceRan. The result is nil.
//   - The node closes the stream. The result is io.EOF, which is normal after [Client.EndOnce] but does not
//     prove success.
//   - The callback or the connection fails, or the node is silent for 30 seconds. The result is an error.
func (c *Client) Once(ctx context.Context, req Once, each func(OnceStep) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(onceIdleTimeout, cancel)
	defer idle.Stop()
	query := url.Values{"id": {req.ID}, "command": {req.Command}, "digest": {req.Digest}, "db": req.Databases,
		"retry": {strconv.FormatBool(req.Retry)}}
	if req.UnderExec {
		query.Set("group", strconv.Itoa(req.Group))
		query.Set("exec", "true")
	}
	if req.OfferRollback {
		query.Set("offer_rollback", "true")
	}
	if req.Promote {
		query.Set("promote", "true")
	}
	if req.EveryDeploy {
		query.Set("every_deploy", "true")
	}
	if req.Dir != "" {
		query.Set("dir", req.Dir)
	}
	if req.Portable != "" {
		query.Set("portable", req.Portable)
	}
	if req.Checksum {
		query.Set("files", strconv.Itoa(req.Files))
	}
	resp, err := c.open(ctx, request{method: http.MethodPost, path: "/v1/once", query: query})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	in := bufio.NewReader(io.LimitReader(resp.Body, maxResponse))
	for {
		line, err := in.ReadBytes('\n')
		if err != nil {
			return err
		}
		idle.Reset(onceIdleTimeout)
		if len(bytes.TrimSpace(line)) == 0 {
			continue
		}
		var step OnceStep
		if err := json.Unmarshal(line, &step); err != nil {
			return fmt.Errorf("read response of node at %s: %w", c.Address, err)
		}
		if err := each(step); err != nil {
			return err
		}
		if step.Step != OnceWaiting && step.Step != OnceRun {
			return nil
		}
	}
}

// EndOnce reports the exit status of a command that runs once per cluster, such as a migration. If the command
// succeeded, EndOnce returns each database's position afterward, keyed by database name. The map is empty if
// there are too many databases to list.
func (c *Client) EndOnce(ctx context.Context, e OnceEnd, timeout time.Duration) (map[string]string, error) {
	query := url.Values{
		"id": {e.ID}, "attempt": {strconv.FormatUint(e.Attempt, 10)}, "status": {strconv.Itoa(e.Status)}, "db": e.Databases,
		"timeout": {timeout.String()},
	}
	ended, err := postAs[OnceEnded](ctx, c, "/v1/once/end", query)
	return ended.Bookmarks, err
}
