// Package verify compares the nodes' replicas of a database, checks files on disk page by page, and
// initiates the repair of damaged pages. If a file's checksums pass, it also checks the structure of its b-trees.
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
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// Verifier checks the contents of a node's database files.
type Verifier struct {
	*role.Roles
	Node
	follower *replication.Follower

	// ctx is the parent context of the deep checks that operators request, which read every page of a database
	// from disk. Close cancels it.
	ctx    context.Context
	cancel context.CancelFunc
	work   sync.WaitGroup
	// background is held during a structure check that no operator has requested, so that only one runs at a time.
	background vtime.Mutex

	mu sync.Mutex
	// The deep checks (reads of every page from disk) that are running or have recently finished. Guarded by mu.
	checks map[checkKey]*deepCheck
}

// checkKey identifies a deep check, which reads every page of a database to find damage. Each verification has
// a unique run ID, so concurrent verifications get separate checks.
type checkKey struct{ database, run string }

// New returns a Verifier for this node.
func New(r *role.Roles, follower *replication.Follower, node Node) *Verifier {
	life, end := context.WithCancel(context.Background())
	return &Verifier{Roles: r, Node: node, follower: follower, ctx: life, cancel: end, checks: map[checkKey]*deepCheck{}}
}

// Close cancels the running deep checks and waits for them to stop. A deep check reads every page of a database
// from disk, at an operator's request.
func (v *Verifier) Close() {
	v.cancel()
	v.work.Wait()
}

// MethodVerify is the RPC that asks a node for a database's checksums. The node first waits until its log has
// reached a given position. The request can also ask the node to read every page from disk. That takes a long
// time, so the caller repeats the same request until the response has Done set.
const MethodVerify = "node.verify"

const (
	// requestTimeout limits how long a node works on one request.
	requestTimeout = 5 * time.Second
	// deepCheckTimeout limits the duration of a check that reads every page of a database from disk.
	deepCheckTimeout = time.Hour
	// resultRetention is how long the result of a deep check for damaged pages stays available to the caller
	// that polls for it.
	resultRetention = time.Minute
	// responseMargin is how long before its deadline a verification stops waiting for a structure check.
	responseMargin = 2 * time.Second
)

type verifyRequest struct {
	Database string `json:"database"`
	Position string `json:"position"`
	Deep     bool   `json:"deep"`
	// Run identifies one verification. Repeated requests with the same Run poll the same scan of the database
	// file instead of starting another.
	Run string `json:"run"`
	// Structure requests the structure check after the pages of a deep verification. The node waits for at most
	// StructureWait, and then reports "not checked", so that a slow check does not fail the verification.
	Structure     bool          `json:"structure,omitempty"`
	StructureWait time.Duration `json:"structure_wait,omitempty"`
}

// verifyResponse is one node's state of a database.
type verifyResponse struct {
	Done bool `json:"done"`
	// Position is where the responding node's log stands at the commit being verified, or at the closest
	// earlier commit. The primary reports a mismatch unless Position equals the position that it requested.
	//
	// If the node's log starts after that commit, the node returns the requested position, because a short log
	// is no sign of damage.
	Position string `json:"position"`
	// The Sums field is the XOR of the stored checksums of all pages in the node's replica. It describes the
	// replica at the position in the At field.
	Sums string `json:"sums"`
	// At is the position of the replica when the node computed its checksum for this response.
	At       string            `json:"at"`
	Pages    uint32            `json:"pages"` // number of pages read from disk
	Damaged  int               `json:"damaged"`
	Named    map[uint32]string `json:"named,omitempty"` // up to maxListedPages damaged pages, with descriptions
	Repaired bool              `json:"repaired"`
	Error    string            `json:"error,omitempty"`
	// Untaken is set if the node is a read replica that does not replicate this database.
	Untaken bool `json:"untaken,omitempty"`
	// Structure is the result of the requested structure check.
	Structure *api.Structure `json:"structure,omitempty"`
}

// maxListedPages limits how many damaged pages a response lists.
const maxListedPages = 20

// deepCheck is a requested check of all pages of a database. It continues even if the caller stops polling.
type deepCheck struct {
	done     chan struct{}
	response verifyResponse // valid once done is closed

	structureDone chan struct{}
	structure     *api.Structure // valid once structureDone is closed; nil if there was no structure check
}

// Verify checks that each node's replica of a database matches the primary's file, by comparing positions and
// checksums. If deep is true, each node also reads all pages from disk and tries to repair any damage, or
// checks the structure if there is none. It implements [httpapi.Backend].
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
	request := verifyRequest{Database: name, Position: pos.String(), Deep: deep, Structure: deep,
		Run: fmt.Sprintf("%s-%d", v.Cluster.Self(), time.Now().UnixNano())}
	verified.Nodes, verified.Skipped = verifyMembers(ctx, v.Cluster.State().Members(), v.responsive,
		func(ctx context.Context, id string) (api.VerifiedNode, bool) {
			return v.verifyOn(ctx, id, request, pos)
		})
	return verified, nil
}

// responsive reports whether a read replica can be expected to respond promptly: it is alive, and reports no
// problem.
func (v *Verifier) responsive(id string) bool {
	m, _ := v.Cluster.Gossip(id)
	return m.Alive && m.Problem == ""
}

// ephemeralGrace is how long a verification at least waits for ephemeral replicas after all other nodes have
// responded.
const ephemeralGrace = time.Second

// verifyMembers verifies all members that store databases concurrently, and returns the results sorted by name.
//
// An ephemeral replica that yields no result in time is skipped instead of failing the verification. It gets
// twice the time that the permanent members needed, plus ephemeralGrace. Damage that it does report counts.
func verifyMembers(ctx context.Context, members []state.Node, responsive func(id string) bool,
	verify func(ctx context.Context, id string) (found api.VerifiedNode, replicates bool),
) (nodes []api.VerifiedNode, skipped []string) {
	began := time.Now()
	brief, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		permanent, ephemeral sync.WaitGroup
		mu                   sync.Mutex
	)
	for _, m := range members {
		if m.Witness {
			continue
		}
		ctx, group := ctx, &permanent
		if m.Ephemeral {
			ctx, group = brief, &ephemeral
		}
		group.Go(func() {
			found, replicates := api.VerifiedNode{Error: "it does not respond"}, true
			if !m.Ephemeral || responsive(m.ID) {
				found, replicates = verify(ctx, m.ID)
			}
			found.Node = m.Name
			damaged := found.Damaged > 0 || found.Structure.Failing()
			mu.Lock()
			defer mu.Unlock()
			switch {
			case !replicates:
			case m.Ephemeral && found.Error != "" && !damaged:
				skipped = append(skipped, m.Name)
			default:
				nodes = append(nodes, found)
			}
		})
	}
	permanent.Wait()
	grace := time.AfterFunc(time.Since(began)+ephemeralGrace, cancel)
	defer grace.Stop()
	ephemeral.Wait()
	slices.SortFunc(nodes, func(a, b api.VerifiedNode) int { return cmp.Compare(a.Node, b.Node) })
	slices.Sort(skipped)
	return nodes, skipped
}

// verifyOn asks one node to verify its copy of a database, and polls until the result is ready. It then
// compares the result with pos, the primary's position. It returns false if the node is a read replica that
// does not replicate this database.
func (v *Verifier) verifyOn(ctx context.Context, id string, request verifyRequest,
	pos walstream.Position) (found api.VerifiedNode, replicates bool) {
	var resp verifyResponse
	for !resp.Done {
		resp, request.StructureWait = verifyResponse{}, deepCheckTimeout
		if deadline, ok := ctx.Deadline(); ok {
			request.StructureWait = time.Until(deadline) - responseMargin
		}
		var err error
		if id == v.Cluster.Self() {
			resp = v.verifyLocal(ctx, request)
		} else {
			step, cancel := context.WithTimeout(ctx, 2*requestTimeout)
			err = v.Cluster.Call(step, id, MethodVerify, request, &resp)
			cancel()
		}
		if ctx.Err() != nil {
			err = fmt.Errorf("the node did not respond in time: %w", ctx.Err())
		}
		if err != nil {
			return api.VerifiedNode{Error: err.Error()}, true
		}
	}
	found = api.VerifiedNode{
		PagesRead: resp.Pages, Damaged: resp.Damaged, Pages: resp.Named, Repaired: resp.Repaired, Error: resp.Error,
		Structure: resp.Structure,
	}
	if found.Structure.Failing() && found.Error == "" {
		found.Error = malformedError(found.Structure).Error()
	}
	at, err := walstream.ParsePosition(resp.Position)
	if err != nil {
		return found, !resp.Untaken
	}
	found.TXID, found.Checksum = at.TXID.String(), at.Checksum.String()
	sumsAt, err := walstream.ParsePosition(resp.At)
	found.Equal = err == nil && at == pos && resp.Sums == sumsAt.Checksum.String() && found.Damaged == 0 &&
		!found.Structure.Failing()
	return found, true
}

// malformedError describes a finding as the error of a node's verification.
func malformedError(s *api.Structure) error {
	return fmt.Errorf("the database is malformed (%s); run lsnode health --cluster for advice", s.Detail)
}

// HandleVerify serves [MethodVerify].
func (v *Verifier) HandleVerify(ctx context.Context, _ string, body []byte) (any, error) {
	var request verifyRequest
	if err := rpc.Decode(body, &request); err != nil {
		return nil, err
	}
	return v.verifyLocal(ctx, request), nil
}

// verifyLocal waits until this node has reached the requested position, and returns the database's position and
// checksums. If requested, it also waits for a check of every page on disk. If the work takes longer than
// requestTimeout, the response has Done unset and the caller must ask again.
func (v *Verifier) verifyLocal(ctx context.Context, request verifyRequest) verifyResponse {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	resp, err := v.collectState(ctx, request)
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, dbfile.ErrUnsettled):
		backoff.Sleep(ctx, backoff.MinDelay)
		return verifyResponse{}
	case err != nil:
		return verifyResponse{Done: true, Error: err.Error()}
	}
	return resp
}

func (v *Verifier) collectState(ctx context.Context, request verifyRequest) (verifyResponse, error) {
	goal, err := walstream.ParsePosition(request.Position)
	if err != nil {
		return verifyResponse{}, err
	}
	if !v.Config.Takes(request.Database) {
		return verifyResponse{Done: true, Untaken: true, Error: "this read replica does not replicate the database"}, nil
	}
	d := v.Databases.Known(request.Database)
	if d == nil {
		return verifyResponse{}, fmt.Errorf("this node has no database %s", request.Database)
	}
	if err := v.Shared.Await(ctx, d.Name, goal); err != nil {
		return verifyResponse{}, err
	}
	resp := verifyResponse{Done: true}
	if request.Deep {
		if resp, err = v.startDeepCheck(d, request).await(ctx, d, request.StructureWait); err != nil || resp.Error != "" {
			return resp, err
		}
	}
	if resp.At, resp.Sums, err = d.Sums(ctx); err != nil {
		return resp, err
	}
	at, _ := v.Shared.TXLog.Floor(d.Name, goal)
	if first := v.Shared.TXLog.First(d.Name); at.IsZero() && !first.IsZero() {
		// This node's log starts after the commit being verified, as can happen after a repair. That is no sign
		// of damage. The primary treats any position other than the requested one as a failure, so return the
		// requested one.
		//
		// The primary still verifies the replica's checksum.
		at = goal
	}
	resp.Position = at.String()
	return resp, nil
}

// await returns the result of the check. It waits for the structure check only until structureWait has passed.
func (c *deepCheck) await(ctx context.Context, d *database.Database, structureWait time.Duration) (verifyResponse, error) {
	impatient := time.After(structureWait)
	select {
	case <-c.done:
	case <-ctx.Done():
		return verifyResponse{}, ctx.Err()
	}
	select {
	case <-c.structureDone:
	case <-impatient:
	case <-ctx.Done():
		return verifyResponse{}, ctx.Err()
	}
	resp := c.response
	select {
	case <-c.structureDone:
		resp.Structure = c.structure
	default:
		resp.Structure = notChecked(d, "the check is still running; lsnode status on that node will show a finding")
	}
	return resp, nil
}

// startDeepCheck starts checking every page of a database in the background. If the database already has a check
// with the same run ID, it returns that check instead.
func (v *Verifier) startDeepCheck(d *database.Database, request verifyRequest) *deepCheck {
	v.mu.Lock()
	defer v.mu.Unlock()
	key := checkKey{d.Name, request.Run}
	if check := v.checks[key]; check != nil {
		return check
	}
	check := &deepCheck{done: make(chan struct{}), structureDone: make(chan struct{})}
	v.checks[key] = check
	v.work.Go(func() {
		ctx, cancel := context.WithTimeout(v.ctx, deepCheckTimeout)
		defer cancel()
		check.response = v.runDeepCheck(ctx, d)
		if request.Structure && check.response.Error == "" && check.response.Damaged == 0 {
			close(check.done)
			check.structure = v.requestedStructure(v.ctx, d)
			close(check.structureDone)
		} else {
			close(check.structureDone) // first, so that no response calls the check still running
			close(check.done)
		}
		time.AfterFunc(resultRetention, func() {
			v.mu.Lock()
			defer v.mu.Unlock()
			delete(v.checks, key)
		})
	})
	return check
}

// runDeepCheck reads all pages of a database from disk and repairs the damaged ones.
func (v *Verifier) runDeepCheck(ctx context.Context, d *database.Database) verifyResponse {
	found, repaired, err := v.Check(ctx, d, dbfile.AtHalfSpeed)
	resp := verifyResponse{Done: true, Repaired: repaired}
	if err != nil {
		resp.Error = err.Error()
	}
	if found == nil {
		return resp
	}
	resp.Pages, resp.Damaged, resp.Named = found.Read, found.Count(), map[uint32]string{}
	for no, what := range found.Damaged {
		if len(resp.Named) < maxListedPages {
			resp.Named[no] = what
		}
	}
	return resp
}
