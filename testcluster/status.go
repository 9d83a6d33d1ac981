package testcluster

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"
)

// Status holds a subset of the fields of the GET /v1/status response.
type Status struct {
	Cluster   string           `json:"cluster"`
	Node      string           `json:"node"`
	ID        string           `json:"id"`
	Role      string           `json:"role"`
	Epoch     uint64           `json:"epoch"`
	Primary   string           `json:"primary"`
	Nodes     []NodeStatus     `json:"nodes"`
	Databases []DatabaseStatus `json:"databases"`
	Archive   ArchiveStatus    `json:"archive"`
	Guard     GuardStatus      `json:"guard"`
	Disks     []DiskStatus     `json:"disks"`
	Newer     []string         `json:"newer"`
	Paused    *struct {
		By string `json:"by"`
	} `json:"paused"`
	Token    TokenStatus `json:"token"`
	Problems []Problem   `json:"problems"`
}

// Problem is a finding that fails the health check.
type Problem struct {
	Message string `json:"message"`
}

// TokenStatus identifies the cluster token that the node uses and describes any rotation in progress.
type TokenStatus struct {
	KeyID    string `json:"key_id"`
	Error    string `json:"error"`
	Rotation *struct {
		Phase   string   `json:"phase"`
		Waiting []string `json:"waiting"`
		Archive bool     `json:"archive"`
	} `json:"rotation"`
}

// ArchiveStatus is the state of the archive as the node sees it.
type ArchiveStatus struct {
	Encrypted bool             `json:"encrypted"`
	URL       string           `json:"url"`
	State     string           `json:"state"`
	Databases []ArchivedStatus `json:"databases"`
	Vote      struct {
		State   string `json:"state"`
		MayFail int    `json:"may_fail"`
		Error   string `json:"error"`
	} `json:"vote"`
}

// ArchivedStatus is the archiving progress of one database.
type ArchivedStatus struct {
	Name  string `json:"name"`
	TXID  string `json:"txid"`
	At    string `json:"at"`
	Error string `json:"error"`

	Backlog        uint64  `json:"backlog"` // number of commits not yet archived
	BacklogBytes   int64   `json:"backlog_bytes"`
	BacklogSeconds float64 `json:"backlog_seconds"`
}

// DiskStatus describes a file system that the node writes to.
type DiskStatus struct {
	Path      string `json:"path"`
	FreeBytes int64  `json:"free_bytes"`
}

// GuardStatus is the state of the node's guard, the watchdog process that makes the databases read-only if
// lsnode crashes or hangs.
type GuardStatus struct {
	State    string `json:"state"`
	PID      int    `json:"pid"`
	Restarts int    `json:"restarts"`
}

// NodeStatus describes a cluster member as the reporting node sees it.
type NodeStatus struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Address string `json:"address"`
	Role    string `json:"role"`
	Voter   bool   `json:"voter"`
	Alive   bool   `json:"alive"`
	Version string `json:"version"`
}

// DatabaseStatus is the state of one database on the reporting node.
type DatabaseStatus struct {
	Name        string  `json:"name"`
	Path        string  `json:"path"`
	Epoch       uint64  `json:"epoch"`
	TXID        string  `json:"txid"`
	Checksum    string  `json:"checksum"`
	SyncedTXID  string  `json:"synced_txid"`
	Bookmark    string  `json:"bookmark"`
	State       string  `json:"state"`
	Error       string  `json:"error"`
	LagMS       float64 `json:"lag_ms"`
	LagTXIDs    int64   `json:"lag_txids"`
	WALBytes    int64   `json:"wal_bytes"`
	Quarantined int64   `json:"quarantined"`
}

// Database returns the status of the named database, or the zero value if there is none.
func (s Status) Database(name string) DatabaseStatus {
	for _, d := range s.Databases {
		if d.Name == name {
			return d
		}
	}
	return DatabaseStatus{}
}

// Archived returns the archiving progress of the named database, or the zero value if it is unknown.
func (s Status) Archived(name string) ArchivedStatus {
	for _, d := range s.Archive.Databases {
		if d.Name == name {
			return d
		}
	}
	return ArchivedStatus{}
}

// Peer returns the status of the named member, or the zero value if there is none.
func (s Status) Peer(name string) NodeStatus {
	for _, n := range s.Nodes {
		if n.Name == name {
			return n
		}
	}
	return NodeStatus{}
}

// Voters returns the number of voters.
func (s Status) Voters() (n int) {
	for _, p := range s.Nodes {
		if p.Voter {
			n++
		}
	}
	return n
}

const statusLimit = 4 << 20

// getStatus fetches the status of the node at address using client.
func getStatus(ctx context.Context, client *http.Client, address string) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/v1/status", nil)
	if err != nil {
		return Status{}, fmt.Errorf("ask %s for status: %w", address, err)
	}
	res, err := client.Do(req)
	if err != nil {
		return Status{}, fmt.Errorf("ask for status: %w", err)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(io.LimitReader(res.Body, statusLimit))
	if err != nil {
		return Status{}, fmt.Errorf("read status: %w", err)
	}
	var s Status
	if res.StatusCode != http.StatusOK {
		return s, fmt.Errorf("ask %s for status: %s: %s", address, res.Status, body)
	}
	if err := json.Unmarshal(body, &s); err != nil {
		return s, fmt.Errorf("read status of %s: %w", address, err)
	}
	return s, nil
}
