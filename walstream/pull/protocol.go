package pull

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wire"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// frameType identifies a frame of the pull protocol. The protocol runs over a dedicated connection. After a
// hello that negotiates the version, the client makes one of these requests:
//
//   - "heads" asks for the log positions of each database.
//   - "since" asks for the transactions after a position. With its follow option, the server keeps sending new
//     transactions as they arrive. With its deltas option, which older servers refuse, a "delta" frame may replace
//     the records of a transaction.
//   - "backlog" asks how large the transactions between two positions are, and "merge" asks for the newest
//     image of each page that they wrote. Older servers refuse both.
//   - "repair" asks for the pages in which the client's replica differs from the server's database. It includes
//     the number of earlier attempts that timed out.
//
// A repair compares ranges of consecutive pages, in several rounds. In each round, the client sends a hash of
// each range, and the server replies with the ranges that differ. The client sends the page checksums of those
// ranges in a "sums" frame. The server sends the differing pages, and ends the round with a "settled" frame.
// The ranges of one round are called a window.
//
// In the diagram, each message starts with its frame type:
//
//	client                              server
//	hello "lsnode pull", versions   ─▶
//	                                ◀─  hello version
//	heads                           ─▶
//	                                ◀─  head … (one for each database), end
//
//	since database, position, …     ─▶
//	                                ◀─  record …, end (when following, also ping …)
//	pong                            ─▶
//
//	backlog database, positions     ─▶
//	                                ◀─  sizes
//
//	merge database, positions       ─▶
//	                                ◀─  snapshot position and size, pages …, settled
//
//	repair database, timeout count  ─▶
//	                                ◀─  snapshot position and size
//	compare hashes of ranges        ─▶                    ┐
//	                                ◀─  differ            │ repeated for each
//	sums of ranges that differ      ─▶                    │ window of ranges
//	                                ◀─  pages …, settled  ┘
//	                                ◀─  end
//
// The server may send an error frame in place of any other, and then closes the connection. After a "backlog"
// or "merge" request, or a "since" request without the follow option, the client may send another hello and
// request. Older servers close the connection at that point.
type frameType uint8

const (
	frameHello    frameType = 1
	frameError    frameType = 2
	frameEnd      frameType = 3
	framePing     frameType = 4
	framePong     frameType = 5
	frameSince    frameType = 10
	frameRecord   frameType = 11
	frameBacklog  frameType = 12
	frameSizes    frameType = 13
	frameMerge    frameType = 14
	frameDelta    frameType = 15
	frameHeads    frameType = 20
	frameHead     frameType = 21
	frameRepair   frameType = 30
	frameSnapshot frameType = 31
	frameCompare  frameType = 32
	frameDiffer   frameType = 33
	frameSums     frameType = 34
	framePages    frameType = 35
	frameSettled  frameType = 36
)

const (
	protocolName    = "lsnode pull"
	protocolVersion = 1
)

// Errors of the pull protocol. A server can also report [txlog.ErrTruncated], [txlog.ErrNotOnTimeline] and
// [walstream.ErrVersion].
var (
	// ErrUnknownDatabase means that the node does not have the database, or has no content for it yet.
	ErrUnknownDatabase = errors.New("unknown database")
	// ErrBusy means that the node is serving its maximum number of repairs. Retry later or use another node.
	ErrBusy = errors.New("node is busy")
	// ErrExpired means that a transfer of database pages took too long. The server reads the pages from a
	// database snapshot, which it keeps open only for a limited time; see [ServerConfig.SnapshotAge]. The pages
	// already received remain valid, and [Client.Repair] resumes with a new snapshot.
	ErrExpired = errors.New("snapshot expired")
	// ErrRefused means that the node did not understand the request.
	ErrRefused = errors.New("request refused")
	// ErrPeer means that the serving node failed for a reason that no other error here covers. The error's
	// text gives the reason.
	ErrPeer = errors.New("node failed")
	// ErrProtocol means that the peer violated the protocol.
	ErrProtocol = errors.New("protocol violation")
)

// errorCode identifies the kind of error in an error frame.
type errorCode uint16

const (
	codePeer      errorCode = 1
	codeUnknown   errorCode = 2
	codeTruncated errorCode = 3
	codeNotOnLine errorCode = 4
	codeVersion   errorCode = 5
	codeBusy      errorCode = 6
	codeExpired   errorCode = 7
	codeRefused   errorCode = 8
)

const maxErrorText = 512

// codes returns the map from error codes to sentinel errors.
func codes() map[errorCode]error {
	return map[errorCode]error{
		codePeer: ErrPeer, codeUnknown: ErrUnknownDatabase,
		codeTruncated: txlog.ErrTruncated, codeNotOnLine: txlog.ErrNotOnTimeline,
		codeVersion: walstream.ErrVersion, codeBusy: ErrBusy, codeExpired: ErrExpired, codeRefused: ErrRefused,
	}
}

// encodeError turns a server's error into the payload of an error frame.
func encodeError(err error) []byte {
	code := codePeer
	for c, sentinel := range codes() {
		if errors.Is(err, sentinel) {
			code = c
			break
		}
	}
	text := err.Error()
	text = text[:min(len(text), maxErrorText)]
	return append(binary.BigEndian.AppendUint16(nil, uint16(code)), text...)
}

// decodeError converts the payload of an error frame to an error.
func decodeError(b []byte) error {
	r := &wire.Reader{B: b}
	code := errorCode(r.U16())
	if r.Err != nil || len(r.B) > maxErrorText {
		return fmt.Errorf("%w: error frame of %d bytes", ErrProtocol, len(b))
	}
	sentinel, ok := codes()[code]
	if !ok {
		sentinel = ErrPeer // unknown code, presumably from a newer version
	}
	return &RemoteError{Text: string(r.B), kind: sentinel}
}

// RemoteError is an error reported by a peer. Use errors.Is to test its kind.
type RemoteError struct {
	Text string // the peer's error message
	kind error
}

// Error returns the peer's message, quoted and attributed to the peer.
func (e *RemoteError) Error() string { return fmt.Sprintf("peer reported: %q", e.Text) }

// Unwrap returns the sentinel error for the peer's error code.
func (e *RemoteError) Unwrap() error { return e.kind }

func encodeHello(from, to uint16) []byte {
	b := append([]byte(nil), protocolName...)
	b = binary.BigEndian.AppendUint16(b, from)
	return binary.BigEndian.AppendUint16(b, to)
}

// decodeHello returns the range of protocol versions that the peer supports.
func decodeHello(b []byte) (from, to uint16, err error) {
	r := &wire.Reader{B: b}
	if name := r.Next(len(protocolName)); r.Err == nil && string(name) != protocolName {
		return 0, 0, fmt.Errorf("%w: invalid hello frame", ErrProtocol)
	}
	from, to = r.U16(), r.U16()
	return from, to, r.End()
}

// sinceRequest requests the log records after a position.
type sinceRequest struct {
	database string
	after    walstream.Position
	// until is the position to stop at. If it is zero, the server stops at the end of the log, or keeps
	// streaming if the follow field is set.
	until  walstream.Position
	follow bool // keep streaming records as they are appended
	deltas bool // the client accepts deltas
}

// The options of a sinceRequest share one byte.
const (
	optionFollow = 1 << iota
	optionDeltas
	optionsEnd
)

func (q *sinceRequest) encode() []byte {
	b := walstream.AppendPosition(wire.AppendName(nil, q.database), q.after)
	b = walstream.AppendPosition(b, q.until)
	var options byte
	if q.follow {
		options |= optionFollow
	}
	if q.deltas {
		options |= optionDeltas
	}
	return append(b, options)
}

func decodeSince(b []byte) (*sinceRequest, error) {
	r := &wire.Reader{B: b}
	q := &sinceRequest{database: r.Database(), after: r.Position(), until: r.Position()}
	options := r.U8()
	q.follow, q.deltas = options&optionFollow != 0, options&optionDeltas != 0
	if err := r.End(); err != nil {
		return nil, err
	}
	if options >= optionsEnd {
		return nil, fmt.Errorf("%w: flag %d", ErrProtocol, options)
	}
	return q, nil
}

// repairRequest requests the pages that differ from the client's.
type repairRequest struct {
	database string
	// expired is the number of earlier attempts at this transfer that exceeded the server's time limit. The
	// server doubles its limit for each, up to a maximum.
	expired uint8
}

func (q *repairRequest) encode() []byte { return append(wire.AppendName(nil, q.database), q.expired) }

func decodeRepair(b []byte) (*repairRequest, error) {
	r := &wire.Reader{B: b}
	q := &repairRequest{database: r.Database(), expired: r.U8()}
	return q, r.End()
}

// Head describes a node's log for one database.
type Head struct {
	Database string
	First    walstream.Position // position before the oldest retained transaction
	Last     walstream.Position // position after the newest transaction
	Durable  walstream.Position // last position synced to disk
}

func (h *Head) encode() []byte {
	b := walstream.AppendPosition(wire.AppendName(nil, h.Database), h.First)
	return walstream.AppendPosition(walstream.AppendPosition(b, h.Last), h.Durable)
}

func decodeHead(b []byte) (Head, error) {
	r := &wire.Reader{B: b}
	h := Head{Database: r.Database(), First: r.Position(), Last: r.Position(), Durable: r.Position()}
	return h, r.End()
}
