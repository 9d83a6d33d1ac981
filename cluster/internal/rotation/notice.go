package rotation

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
)

// The hosts that "lsnode recover" dropped keep their token, so after a rotation they cannot ask this cluster about
// the recovery, and would elect a second primary. Each node therefore leaves a [secure.Notice] of the recovery for
// the holders of every token that it retires while such hosts may return.

// maxNotices limits the stored notices. The oldest are dropped.
const maxNotices = 64

// recoveryNotice is the text of a notice.
type recoveryNotice struct {
	Cluster  string         `json:"cluster"`
	Recovery state.Recovery `json:"recovery"`
}

// noticesFor returns the stored notices, with new ones for the given tokens if dropped hosts may hold them.
func (k *Keys) noticesFor(tokens []secure.Token) ([]secure.Notice, error) {
	s, notices := k.member.State(), slices.Clone(k.held.Notices)
	if len(s.Dropped) == 0 {
		return notices, nil
	}
	text, err := json.Marshal(recoveryNotice{Cluster: k.member.ID(), Recovery: s.LastRecovery()})
	if err != nil {
		return nil, err
	}
	for _, t := range tokens {
		notice, err := secure.NewNotice(t, string(text))
		if err != nil {
			return nil, err
		}
		notices = append(slices.DeleteFunc(notices, func(n secure.Notice) bool { return n.KeyID == notice.KeyID }), notice)
	}
	return notices[max(0, len(notices)-maxNotices):], nil
}

// NoticedRecovery asks a node that rejects this node's token whether "lsnode recover" has rebuilt this cluster
// there. The address is "host:port" or "ID@host:port". The result is zero if the node has no such notice.
func (k *Keys) NoticedRecovery(ctx context.Context, address string) state.Recovery {
	_, hostport, err := mux.SplitAddress(address)
	if err != nil {
		return state.Recovery{}
	}
	for _, t := range k.member.Tokens() {
		var notice recoveryNotice
		text, err := secure.ReadNotice(ctx, hostport, t)
		if err == nil && json.Unmarshal([]byte(text), &notice) == nil && notice.Cluster == k.member.ID() {
			return notice.Recovery
		}
	}
	return state.Recovery{}
}
