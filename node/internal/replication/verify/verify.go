// Package verify compares what the nodes have of a database, reads files from disk page by page, and
// has what is damaged repaired from other nodes or the log.
package verify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/database"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/internal/replication"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream"
)

// Verifier looks after what the databases' files hold.
type Verifier struct {
	*role.Roles
	following *replication.Follower

	life context.Context // of deep looks: it ends when the node stops
	end  context.CancelFunc
	work sync.WaitGroup

	mu    sync.Mutex
	looks map[string]*deepLook // one a database at a time; guarded by mu
}

// New returns what looks after the files of a node.
func New(r *role.Roles, following *replication.Follower) *Verifier {
	life, end := context.WithCancel(context.Background())
	return &Verifier{Roles: r, following: following, life: life, end: end, looks: map[string]*deepLook{}}
}

// Close ends the examinations that are under way. Nothing begins any more.
func (v *Verifier) Close() {
	v.end()
	v.work.Wait()
}

// MethodVerify asks a node what it has of a database at a position. A deep look
// takes long: the same request is sent again until the answer is done.
const MethodVerify = "node.verify"

const (
	// verifyStep bounds how long one request is worked on.
	verifyStep = 5 * time.Second
	// verifyLife bounds a deep look, and how long its outcome is kept.
	verifyLife = time.Hour
)

type verifyRequest struct {
	Database string `json:"database"`
	Position string `json:"position"`
	Deep     bool   `json:"deep"`
	Run      string `json:"run"` // names the deep look
}

// verifyAnswer is what one node has.
type verifyAnswer struct {
	Done     bool              `json:"done"`
	Position string            `json:"position"` // what its log has at that TXID
	Sums     string            `json:"sums"`     // all page checksums together, at At
	At       string            `json:"at"`       // where it stood when they were read
	Pages    uint32            `json:"pages"`    // read from disk
	Damaged  int               `json:"damaged"`
	Named    map[uint32]string `json:"named,omitempty"` // some of the damaged pages
	Repaired bool              `json:"repaired"`
	Error    string            `json:"error,omitempty"`
	Untaken  bool              `json:"untaken,omitempty"` // it is a read replica that leaves this database out
}

// namedPages bounds the damaged pages that an answer names.
const namedPages = 20

// deepLook is an examination that somebody asked for. It goes on when nobody
// asks any more.
type deepLook struct {
	run    string
	done   chan struct{}
	answer verifyAnswer // valid once done is closed
}

// Verify implements [api.Backend].
func (v *Verifier) Verify(ctx context.Context, name string, deep bool) (api.Verified, error) {
	verified := api.Verified{Database: name}
	if _, err := v.Roles.Serving(ctx); err != nil {
		return verified, fmt.Errorf("verify %s: %w", name, err)
	}
	d := v.Databases.Known(name)
	if d == nil {
		return verified, fmt.Errorf("verify %s: %w", name, api.ErrUnknownDatabase)
	}
	pos, err := d.Flush(ctx)
	if err != nil {
		return verified, fmt.Errorf("verify %s: %w", name, err)
	}
	verified.TXID, verified.Checksum = pos.TXID.String(), pos.Checksum.String()
	request := verifyRequest{Database: name, Position: pos.String(), Deep: deep,
		Run: fmt.Sprintf("%s-%d", v.Cluster.Self(), time.Now().UnixNano())}
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, m := range v.Cluster.State().Members() {
		if m.Witness {
			continue
		}
		wg.Go(func() {
			found, takes := v.verifyOn(ctx, m.ID, request, pos)
			if !takes {
				return
			}
			found.Node = m.Name
			mu.Lock()
			defer mu.Unlock()
			verified.Nodes = append(verified.Nodes, found)
		})
	}
	wg.Wait()
	slices.SortFunc(verified.Nodes, func(a, b api.VerifiedNode) int { return cmp.Compare(a.Node, b.Node) })
	return verified, nil
}

// verifyOn asks one node, this one too, until it is done, and judges the answer. It reports false
// for a read replica that does not take the database.
func (v *Verifier) verifyOn(ctx context.Context, id string, request verifyRequest,
	pos walstream.Position) (found api.VerifiedNode, takes bool) {
	var answer verifyAnswer
	for !answer.Done {
		answer = verifyAnswer{}
		var err error
		if id == v.Cluster.Self() {
			answer = v.verifyHere(ctx, request)
		} else {
			step, cancel := context.WithTimeout(ctx, 2*verifyStep)
			err = v.Cluster.Call(step, id, MethodVerify, request, &answer)
			cancel()
		}
		if ctx.Err() != nil {
			err = fmt.Errorf("it has not answered in time: %w", ctx.Err())
		}
		if err != nil {
			return api.VerifiedNode{Error: err.Error()}, true
		}
	}
	found = api.VerifiedNode{
		PagesRead: answer.Pages, Damaged: answer.Damaged, Pages: answer.Named, Repaired: answer.Repaired, Error: answer.Error,
	}
	at, err := walstream.ParsePosition(answer.Position)
	if err != nil {
		return found, !answer.Untaken
	}
	found.TXID, found.Checksum = at.TXID.String(), at.Checksum.String()
	stood, err := walstream.ParsePosition(answer.At)
	found.Equal = err == nil && at == pos && answer.Sums == stood.Checksum.String() && found.Damaged == 0
	return found, true
}

// AnswerVerify is the side of the node that is asked.
func (v *Verifier) AnswerVerify(ctx context.Context, _ string, body []byte) (any, error) {
	var request verifyRequest
	if err := rpc.Decode(body, &request); err != nil {
		return nil, err
	}
	return v.verifyHere(ctx, request), nil
}

// verifyHere waits until this node stands at the position and says what it has
// then. It answers within a bounded time, done or not.
func (v *Verifier) verifyHere(ctx context.Context, request verifyRequest) verifyAnswer {
	ctx, cancel := context.WithTimeout(ctx, verifyStep)
	defer cancel()
	answer, err := v.verified(ctx, request)
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, dbfile.ErrUnsettled):
		backoff.Wait(ctx, backoff.MinDelay)
		return verifyAnswer{}
	case err != nil:
		return verifyAnswer{Done: true, Error: err.Error()}
	}
	return answer
}

func (v *Verifier) verified(ctx context.Context, request verifyRequest) (verifyAnswer, error) {
	goal, err := walstream.ParsePosition(request.Position)
	if err != nil {
		return verifyAnswer{}, err
	}
	if !v.Config.Takes(request.Database) {
		return verifyAnswer{Done: true, Untaken: true, Error: "this read replica does not take it"}, nil
	}
	d := v.Databases.Known(request.Database)
	if d == nil {
		return verifyAnswer{}, fmt.Errorf("this node has no %s", request.Database)
	}
	if err := v.Shared.Await(ctx, d.Name, goal); err != nil {
		return verifyAnswer{}, err
	}
	answer := verifyAnswer{Done: true}
	if request.Deep {
		look := v.begin(d, request.Run)
		select {
		case <-look.done:
		case <-ctx.Done():
			return verifyAnswer{}, ctx.Err()
		}
		if answer = look.answer; answer.Error != "" {
			return answer, nil
		}
	}
	if answer.At, answer.Sums, err = d.Sums(ctx); err != nil {
		return answer, err
	}
	at, _ := v.Shared.TXLog.Floor(d.Name, goal)
	if first := v.Shared.TXLog.First(d.Name); at.IsZero() && !first.IsZero() {
		// A repair has begun the log anew beyond the position: there is nothing to
		// compare at it, and what the file holds now is compared by its checksum.
		at = goal
	}
	answer.Position = at.String()
	return answer, nil
}

// begin starts an examination of a database, or returns the one of that name
// that was started before.
func (v *Verifier) begin(d *database.Database, run string) *deepLook {
	v.mu.Lock()
	defer v.mu.Unlock()
	if look := v.looks[d.Name]; look != nil && look.run == run {
		return look
	}
	look := &deepLook{run: run, done: make(chan struct{})}
	v.looks[d.Name] = look
	v.work.Go(func() {
		defer close(look.done)
		ctx, cancel := context.WithTimeout(v.life, verifyLife)
		defer cancel()
		look.answer = v.lookDeep(ctx, d)
	})
	return look
}

// lookDeep reads all pages of a database from disk and repairs those that are
// damaged.
func (v *Verifier) lookDeep(ctx context.Context, d *database.Database) verifyAnswer {
	found, repaired, err := v.Check(ctx, d, dbfile.AtHalfSpeed)
	answer := verifyAnswer{Done: true, Repaired: repaired}
	if err != nil {
		answer.Error = err.Error()
	}
	if found == nil {
		return answer
	}
	answer.Pages, answer.Damaged, answer.Named = found.Read, found.Count(), map[uint32]string{}
	for no, what := range found.Damaged {
		if len(answer.Named) < namedPages {
			answer.Named[no] = what
		}
	}
	return answer
}
