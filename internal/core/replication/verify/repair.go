package verify

import (
	"context"
	"errors"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// MethodPages is the RPC that requests pages of a node's replica. Only primaries of earlier versions call
// it.
const MethodPages = "node.pages"

// maxPagesBytes limits the page data in one response.
const maxPagesBytes = 1 << 20

type pagesRequest struct {
	Database string   `json:"database"`
	Pages    []uint32 `json:"pages"`
}

type pagesResponse struct {
	Pages map[uint32][]byte `json:"pages"` // By page number. Omits pages that do not exist or would exceed maxPagesBytes.
}

// errSole reports that a damaged file on the primary cannot be repaired. A primary must become a follower
// before its file is repaired, but no other node can take over its role.
var errSole = errors.New("no other node can take over as primary and repair this node's file; " +
	"run lsnode rollback to restore the database from the archive")

// repair starts to repair a database's damaged pages, and may return before the work is done.
//
// A file cannot be repaired while applications write to it. A primary therefore just tries to hand over its
// role, and is repaired later as a follower.
func (v *Verifier) repair(ctx context.Context, d *database.Database, found *dbfile.Report) error {
	if r := v.Roles.Session(); r != nil {
		if r.Sole() {
			return errSole
		}
		term, cancel := r.Within(ctx)
		defer cancel()
		return r.HandOver(term)
	}
	if done, follows := v.follower.RepairPages(d, found); follows {
		if done != nil {
			// Limit the wait, because the goroutine that repairs the database may stop without signaling
			// completion.
			bounded, cancel := context.WithTimeout(ctx, dbfile.SettleWait)
			defer cancel()
			select {
			case <-done:
			case <-bounded.Done():
			}
		}
		return nil
	}
	return errors.New("no primary is known")
}

// HandlePages serves [MethodPages]. It returns the pages without verifying them, because the caller knows
// their checksums.
func (v *Verifier) HandlePages(ctx context.Context, _ string, body []byte) (_ any, err error) {
	var request pagesRequest
	if err := rpc.Decode(body, &request); err != nil {
		return nil, err
	}
	d := v.Databases.Known(request.Database)
	if d == nil {
		return nil, rpc.Errorf(rpc.CodeBadRequest, "database %s is unknown on this node", request.Database)
	}
	s, err := d.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	resp := pagesResponse{Pages: map[uint32][]byte{}}
	for i, no := range request.Pages {
		if no == 0 || no > s.PageCount || i*int(s.PageSize) >= maxPagesBytes {
			continue
		}
		buf := make([]byte, s.PageSize)
		if err := s.ReadPages(no, buf); err != nil {
			return nil, err
		}
		if no == 1 {
			sqlitefile.Normalise(buf)
		}
		resp.Pages[no] = buf
	}
	d.Counts.ServedPages.Add(float64(len(resp.Pages)))
	return resp, nil
}
