// Package quorum has the one question that nodes ask each other about their logs: where do they end?
//
//	who asks                          with                   and learns
//	a primary, five times a second    Epoch, Heartbeat       whether a follower keeps up
//	a sync                            Epoch, Await, More     that a voter has a commit on disk
//	a switchover                      Await                  that its target has everything on disk
//	a recovery, a registration        Survey                 what a node has, also outside its log
//
// An [Answerer] waits for what is awaited, makes its log durable, and looks at its promise, in this order. Released
// versions know the question under four other names; released.go translates, in both directions.
//
// A candidate asks package cluster instead, because that answer is a promise.
package quorum

import (
	"context"
	"encoding/json"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/walstream"
)

// Method is the name of the question.
const Method = "node.positions"

// Question asks a node where its logs end on disk.
type Question struct {
	// Epoch is that of the primary that counts on the answer. A node that has promised a higher one refuses. 0: none.
	Epoch uint64 `json:"epoch"`
	// Await holds the answer back until the logs have these positions. The answer names these databases only.
	Await map[string]walstream.Position `json:"await,omitempty"`
	// More asks for so many further answers, one whenever a log has grown, for a second at most.
	More int `json:"more,omitempty"`
	// Survey asks for the [Inventory] instead, which needs no disk that can be written.
	Survey bool `json:"survey,omitempty"`
	*Heartbeat
}

// Heartbeat says where the logs of the primary that asks end: by a digest, and at length if the follower's differed.
type Heartbeat struct {
	Digest    uint64                        `json:"digest"`
	Positions map[string]walstream.Position `json:"positions,omitempty"`
	// Synced says up to which TXID a majority has each database on disk, where that is news to the follower.
	Synced map[string]walstream.TXID `json:"synced,omitempty"`
	// Silent says that live messages do not get through: what is missing is to be pulled at once.
	Silent bool `json:"silent,omitempty"`
	// Clock is the time that the primary gives to commits, in milliseconds; 0: an earlier version.
	Clock int64 `json:"clock,omitempty"`
}

// Answer says where a node's logs end on disk.
type Answer struct {
	Equal     bool                          `json:"equal,omitempty"` // where the heartbeat's do; Positions is empty then
	Positions map[string]walstream.Position `json:"positions,omitempty"`
	Clock     int64                         `json:"clock,omitempty"` // the node's, in milliseconds, for a heartbeat
	Inventory
}

// Inventory is all that a node has of databases.
type Inventory struct {
	Epoch     uint64              `json:"epoch,omitempty"` // the highest that it knows of
	Databases map[string]Standing `json:"databases,omitempty"`
	// Files are databases of which it has a file with rows that no cluster has taken in.
	Files []string `json:"files,omitempty"`
	// Lacks are databases of whose log it has something, and no copy to go on from. Earlier versions don't say it.
	Lacks []string `json:"lacks,omitempty"`
	// Used are unregistered databases of which it has an ordinary file, to which applications may have written since.
	// Earlier versions don't say it.
	Used []string `json:"used,omitempty"`
}

// Standing is the last transaction in a node's log of a database.
type Standing struct {
	TXID  walstream.TXID  `json:"txid"`
	Epoch walstream.Epoch `json:"epoch"`
	At    time.Time       `json:"at"` // when that transaction was made
}

// Caller calls methods of other nodes, as [rpc.Client.CallParts] does.
type Caller interface {
	CallParts(ctx context.Context, node, method string, in any, part func(body []byte), out any) error
}

// Ask asks a node, and returns its answer. If the question wants more than one, each gets them instead, as they come;
// it must not wait.
func Ask(ctx context.Context, c Caller, node string, q Question, each func(Answer)) (Answer, error) {
	answer, err := call(ctx, c, node, Method, q, each, func(a Answer) Answer { return a })
	if rpc.Code(err) == rpc.CodeUnknownMethod {
		return askReleased(ctx, c, node, q, each)
	}
	return answer, err
}

// call calls a method whose answers are of type T. It leaves a part out that can't be read: the next one says more.
func call[T any](ctx context.Context, c Caller, node, method string, request any, each func(Answer),
	read func(T) Answer) (Answer, error) {
	var last *T
	err := c.CallParts(ctx, node, method, request, func(body []byte) {
		var part T
		if json.Unmarshal(body, &part) == nil && each != nil {
			each(read(part))
		}
	}, &last)
	if err != nil || last == nil {
		return Answer{}, err
	}
	if each != nil { // earlier versions answer once, and not in parts
		each(read(*last))
	}
	return read(*last), nil
}
