package archiving

import (
	"context"
	"errors"
	"log/slog"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/bootstrapvote"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/replication"
)

// Survey describes the cluster that owns an archive destination, as a host without a node observes it.
type Survey struct {
	Cluster   string   // empty if the destination has no owner
	TokenFits bool     // the token proves the ownership
	Members   []string // addresses at which members respond
	NoPrimary bool     // none of those members is the primary
	Strangers []string // members' addresses at which a node with another token responds
	Uploading bool     // no member responds, but commits keep arriving
}

// SurveyOwner looks for the signs of life that make a [Bootstrap] refuse a recovery. It changes nothing, and also works
// with a wrong token. interval is the cluster's --archive-interval.
func SurveyOwner(ctx context.Context, st store.Store, token secure.Token, interval time.Duration) (Survey, error) {
	o, err := owner.Read(ctx, st)
	if errors.Is(err, owner.ErrNone) {
		return Survey{}, nil
	} else if err != nil {
		return Survey{}, err
	}
	var addresses []string
	for _, m := range o.Members {
		addresses = append(addresses, m.Address)
		if m.IP != "" && !o.Term.Stopped { // a vacant IP address can take the whole timeout
			addresses = append(addresses, m.IP)
		}
	}
	s := Survey{Cluster: o.Cluster, TokenFits: o.ProvedBy(token.ArchiveKey())}
	limit := shortWatch
	for _, v := range replication.VisitPeers[bootstrapvote.MeetAnswer](ctx, token.Reveal(), addresses, bootstrapvote.MethodMeet, struct{}{}) {
		switch {
		case v.Response.Cluster == o.Cluster:
			s.Members = append(s.Members, v.Peer)
		case errors.Is(secure.Explain(v.Err), secure.ErrKeyID):
			s.Strangers = append(s.Strangers, v.Peer)
		case v.Err != nil && !errors.Is(v.Err, syscall.ECONNREFUSED):
			limit = hiddenWatch(interval)
		}
	}
	if len(s.Members) > 0 {
		s.NoPrimary = lackPrimary(ctx, token, s.Members)
		return s, nil
	}
	err = checkQuiet(ctx, st, o, limit, slog.New(slog.DiscardHandler))
	if s.Uploading = errors.Is(err, errUploading); s.Uploading {
		return s, nil
	}
	return s, err
}
