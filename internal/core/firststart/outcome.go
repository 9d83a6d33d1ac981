package firststart

import (
	"path/filepath"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/node/config"
)

// Outcome tells how a node with --or-join has become a member.
type Outcome string

// The outcomes.
const (
	Joined    Outcome = "joined"    // the archive's cluster was running
	Recovered Outcome = "recovered" // the node has restored that cluster from the archive
	Created   Outcome = "created"   // the archive had no cluster
)

const (
	outcomeFile    = "first-start.json"
	outcomeVersion = 1
)

// outcomeRecord is the content of outcomeFile.
type outcomeRecord struct {
	Version int     `json:"version"`
	Outcome Outcome `json:"outcome"`
}

// RecordOutcome stores the outcome for [TakeOutcome], if the node has --or-join. Without that flag, the settings determine it.
func RecordOutcome(c *config.Config, o Outcome) {
	if !c.OrJoin {
		return
	}
	if err := durable.WriteJSON(filepath.Join(c.DataDir, outcomeFile), outcomeRecord{outcomeVersion, o}, 0o600); err != nil {
		c.Logger.Warn("cannot record the outcome of --or-join for lsnode setup", "outcome", o, "error", err)
	}
}

// TakeOutcome returns and removes the outcome that the node in dataDir has stored. It returns "" if there is none.
func TakeOutcome(dataDir string) Outcome {
	var r outcomeRecord
	path := filepath.Join(dataDir, outcomeFile)
	if durable.ReadJSON(path, outcomeVersion, &r) == nil && r.Outcome != "" {
		_ = durable.Remove(path) // a leftover only repeats the report
	}
	return r.Outcome
}
