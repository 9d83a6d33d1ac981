package archiving

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// unrelatedRecord has this cluster's ID and token, but comes from a cluster with another history.
func unrelatedRecord() owner.Owner {
	o := termRecord(3, rivalAddress)
	o.Term.Began, o.Term.Node = 2, "stranger"
	return o
}

// directory is a store that claims to be a directory.
type directory struct{ store.Store }

func (directory) Directory() bool { return true }

func TestPrimaryWritesOnlyToItsOwnArchive(t *testing.T) {
	cases(t, map[string]func(*testing.T, *testNode){
		"a successor records its term": func(t *testing.T, n *testNode) {
			n.record(termRecord(4, ownAddress))
			testenv.Must(t, n.lead().claim())
			if o := n.owner(); !n.a.isWriter(o) {
				t.Errorf("the record is %+v", o)
			}
		},
		"another cluster": func(t *testing.T, n *testNode) {
			n.record(owner.Owner{Cluster: "other"})
			n.wantRefusal(owner.ErrForeign.Error(), n.lead().claim)
		},
		"a takeover is noticed when the check expires": func(t *testing.T, n *testNode) {
			testenv.Must(t, n.lead().claim())
			n.record(termRecord(9, rivalAddress))
			time.Sleep(ownershipTTL + time.Second)
			n.wantRefusal(takenOver, n.claim)
		},
		"a confirmation trusts no earlier check": func(t *testing.T, n *testNode) {
			testenv.Must(t, n.lead().archiverNode().ConfirmOwner(n.ctx))
			n.record(termRecord(9, rivalAddress))
			n.wantRefusal(takenOver, func() error { return n.archiverNode().ConfirmOwner(n.ctx) })
		},
		"a deposed primary does not overtake its successor": func(t *testing.T, n *testNode) {
			n.record(termRecord(6, ownAddress))
			n.lead().deposed.Store(true)
			n.wantRefusal(dbfile.ErrDeposed.Error(), n.claim)
			if n.beyond != 0 {
				t.Errorf("moved beyond epoch %d", n.beyond)
			}
		},
		"a term that has ended, or is not the state's": func(t *testing.T, n *testNode) {
			n.record(termRecord(9, ownAddress))
			n.wantRefusal(dbfile.ErrDeposed.Error(), n.claim)
			n.lead().state.Primary.Epoch = 6
			n.wantRefusal(dbfile.ErrDeposed.Error(), n.claim)
		},
		"a confirmation needs this very term": func(t *testing.T, n *testNode) {
			testenv.Must(t, n.lead().claim())
			for what, change := range map[string]func(*owner.Owner){
				"cluster":   func(o *owner.Owner) { o.Cluster = "other" },
				"floor":     func(o *owner.Owner) { o.Floor = 2 },
				"epoch":     func(o *owner.Owner) { o.Epoch++ },
				"promotion": func(o *owner.Owner) { o.Term.Since = time.Unix(6, 0) },
			} {
				o := n.owner()
				change(&o)
				if n.a.isWriter(o) {
					t.Errorf("a record with another %s counts as this node's", what)
				}
			}
		},
		"a refusal lasts only as long as its record": func(t *testing.T, n *testNode) {
			archivetest.Build(t, n.store(), "app", "epoch 1\nsnapshot 1")
			n.wantRefusal("that this cluster lacks", n.lead().claim)
			n.record(termRecord(4, ownAddress))
			testenv.Must(t, n.claim())
		},
		"a disk image discards the record of migrations that it has not run": func(t *testing.T, n *testNode) {
			n.record(termRecord(9, ownAddress))
			testenv.Must(t, n.store().Put(n.ctx, layout.TasksKey, store.Bytes(nil), nil))
			n.wantRefusal("move beyond", n.lead().claim)
			if slices.Contains(n.store().Keys(), layout.TasksKey) {
				t.Error("the record remains")
			}
		},
		"a member at an earlier address is no rival": func(t *testing.T, n *testNode) {
			n.record(unrelatedRecord())
			n.startRival()
			check := func(life string) error {
				n.onCall = func(string) (any, error) { return member.PingAnswer{Life: life}, nil }
				return n.a.checkMembersDown(n.ctx, n.dest().claimant(n.state), n.owner())
			}
			testenv.Must(t, check("own"))
			n.state.Nodes["m"] = state.Node{ID: "m", Address: "127.0.0.3:7400"}
			testenv.Must(t, check("peer"))
			wantError(t, check(""), "is running at") // two unknown processes are not the same one
		},
		"a disk image first moves beyond the archive's epoch": func(t *testing.T, n *testNode) {
			n.record(termRecord(9, ownAddress))
			n.wantRefusal("move beyond epoch 9", n.lead().claim)
			if n.beyond != 9+layout.ResetSkip {
				t.Errorf("moved beyond epoch %d", n.beyond)
			}
		},
		"a disk image while the original uploads": func(t *testing.T, n *testNode) {
			n.record(termRecord(9, ownAddress))
			n.startUploads(9)
			n.wantRefusal(errUploading.Error(), n.lead().claim)
		},
		"a disk image that cannot watch for uploads": func(t *testing.T, n *testNode) {
			n.record(termRecord(9, ownAddress))
			n.store().Inject(store.Fault{Kind: store.KindList, Err: store.ErrDenied})
			n.wantRefusal(store.ErrDenied.Error(), n.lead().claim)
		},
		"a copy stays refused after restarts have raised its epoch": func(t *testing.T, n *testNode) {
			n.record(termRecord(6, rivalAddress))
			n.wantRefusal("may still be running", n.lead().claim)
			n.restart()
			n.state.Primary.Epoch = 7
			n.wantRefusal("started from an image or a copy", n.lead().claim)
		},
		"commits that the cluster lacks": func(t *testing.T, n *testNode) {
			archivetest.Build(t, n.store(), "app", "epoch 1\nsnapshot 1")
			n.wantRefusal("that this cluster lacks", n.lead().claim)
			n.wantRefusal("that this cluster lacks", n.claim) // now without a survey
		},
		"a survey that fails": func(t *testing.T, n *testNode) {
			archivetest.Build(t, n.store(), "app", "epoch 1\nsnapshot 1")
			n.lead()
			for _, fault := range []store.Fault{{Kind: store.KindList}, {Kind: store.KindList, Key: "app/"}, {Key: "app/*/epoch.json"}} {
				fault.Err = errOutage
				n.store().Inject(fault)
				n.wantRefusal(errOutage.Error(), n.claim)
			}
		},
		"an idle cluster that responds": func(t *testing.T, n *testNode) {
			n.record(unrelatedRecord())
			n.startRival()
			n.wantRefusal("is running at "+rivalAddress, n.lead().claim)
		},
		"an archive that has vanished": func(t *testing.T, n *testNode) {
			testenv.Must(t, n.lead().claim())
			testenv.Must(t, n.store().Delete(n.ctx, layout.ClusterKey))
			n.restart()
			n.wantRefusal("check that its disk is mounted", n.claim)
		},
		"an inherited path that names another disk": func(t *testing.T, n *testNode) {
			n.a.inherited = true
			n.a.Stores = func(string) (store.Store, error) { return directory{n.store()}, nil }
			n.wantRefusal(errNotShared.Error(), n.lead().claim)
		},
		"plain text in an encrypted archive": func(t *testing.T, n *testNode) {
			n.declared.Recipients = []string{"age1"}
			n.wantRefusal("has started to encrypt", n.lead().claim)
		},
		"a cluster that a bootstrap has replaced": func(t *testing.T, n *testNode) {
			n.record(owner.Owner{Cluster: "c", Floor: 100})
			n.wantRefusal(owner.ErrOutlived.Error(), n.lead().claim)
		},
	}, testURL)
}

func TestAdoptFlagTakesOnlyAnArchiveThatNoClusterNeeds(t *testing.T) {
	reclaim := func(n *testNode) func() error { return func() error { return n.a.reclaimOnce(n.ctx, n.dest()) } }
	cases(t, map[string]func(*testing.T, *testNode){
		"a stopped rival": func(t *testing.T, n *testNode) {
			n.record(termRecord(9, rivalAddress))
			testenv.Must(t, reclaim(n)())
			if o := n.owner(); o.Epoch <= 9+layout.ResetSkip || o.Members[0].Address != ownAddress {
				t.Errorf("the record is %+v", o)
			}
		},
		"epochs that the record omits": func(t *testing.T, n *testNode) {
			n.record(termRecord(9, rivalAddress))
			archivetest.Build(t, n.store(), "app", "epoch 900000000000\nsnapshot 1")
			for _, kind := range []store.Kind{store.KindGet, store.KindList, store.KindPut} {
				n.store().Inject(store.Fault{Kind: kind, Err: errOutage})
				wantError(t, reclaim(n)(), errOutage.Error())
			}
			n.store().Inject()
			testenv.Must(t, reclaim(n)())
			if o := n.owner(); o.Epoch <= 9e11 {
				t.Errorf("the record is %+v", o)
			}
		},
		"only with the flag, and in a cluster that has a primary": func(t *testing.T, n *testNode) {
			start := func(adopt bool, want string) {
				t.Helper()
				n.record(owner.Owner{Cluster: "other"})
				ctx, cancel := context.WithTimeout(n.ctx, time.Minute)
				defer cancel()
				n.a.Config.Adopt = adopt
				n.a.applyAdoptFlag(ctx, n.dest())
				dbtest.WantOutput(t, n.owner().Cluster, want)
			}
			start(true, "other")
			n.a.primaryVerdicts.Store(&verdicts{at: time.Now().Add(-verdictTTL)})
			start(true, "other")
			n.lead()
			start(true, "c")
			start(false, "other")
			start(false, "other")
			start(true, "c")
		},
		"a running rival": func(t *testing.T, n *testNode) {
			n.record(termRecord(9, rivalAddress))
			n.startRival()
			n.wantRefusal("is running at "+rivalAddress, reclaim(n))
		},
		"the backups of an unrelated cluster": func(t *testing.T, n *testNode) {
			n.record(owner.Owner{Cluster: "other"})
			archivetest.Build(t, n.store(), "app", "epoch 1\nsnapshot 1")
			testenv.Must(t, reclaim(n)())
			if o := n.owner(); o.Cluster != "other" {
				t.Errorf("the record is %+v", o)
			}
		},
		"a flag that is left in a service file": func(t *testing.T, n *testNode) {
			n.a.Config.Adopt = true
			n.lead().a.applyAdoptFlag(n.ctx, n.dest())
			n.record(owner.Owner{Cluster: "other"})
			n.a.applyAdoptFlag(n.ctx, n.dest())
			if o := n.owner(); o.Cluster != "other" {
				t.Errorf("the record is %+v", o)
			}
		},
	}, testURL)
}

func TestRotationWaitsForEveryDestination(t *testing.T) {
	rotate := func(n *testNode) {
		for _, dest := range n.lead().a.destinations {
			_, err := dest.writableStore(n.ctx)
			testenv.Must(n.t, err)
		}
		old, next := n.tokens[0], secure.NewToken()
		n.tokens = append(n.tokens, next)
		n.state.Tokens = &state.Tokens{Rotation: &state.Rotation{From: old.KeyID(), To: next.KeyID(), Phase: state.RotationUse}}
	}
	want := func(n *testNode, confirmed, proved bool) {
		n.t.Helper()
		if has := n.owner().ProvedBy(n.tokens[len(n.tokens)-1].ArchiveKey()); n.confirmed != confirmed || has != proved {
			n.t.Errorf("confirmed: %v, the new token proves ownership: %v", n.confirmed, has)
		}
	}
	cases(t, map[string]func(*testing.T, *testNode){
		"one destination fails": func(t *testing.T, n *testNode) {
			rotate(n)
			n.stores[secondURL].Inject(store.Fault{Kind: store.KindPut, Err: errOutage})
			wantError(t, n.a.renewProofsOnce(n.ctx), errOutage.Error())
			want(n, false, true)
			n.stores[secondURL].Inject()
			testenv.Must(t, n.a.renewProofsOnce(n.ctx))
			want(n, true, true)
		},
		"a destination's disk is unmounted": func(t *testing.T, n *testNode) {
			rotate(n)
			mounted := n.stores[testURL]
			n.stores[testURL] = namedStore{store.NewMemory(nil), testURL}
			wantError(t, n.a.renewProofsOnce(n.ctx), "check that its disk is mounted")
			n.stores[testURL] = mounted
			want(n, false, false)
			testenv.Must(t, n.a.renewProofsOnce(n.ctx))
			want(n, true, true)
		},
		"an inherited path names another disk": func(t *testing.T, n *testNode) {
			rotate(n)
			n.a.inherited = true
			n.a.Stores = func(string) (store.Store, error) { return directory{store.NewMemory(nil)}, nil }
			wantError(t, n.a.renewProofsOnce(n.ctx), errNotShared.Error())
			want(n, false, false)
		},
		"the new token has not arrived": func(t *testing.T, n *testNode) {
			rotate(n)
			next := n.tokens[1]
			n.tokens = n.tokens[:1]
			testenv.Must(t, n.a.renewProofsOnce(n.ctx))
			n.tokens = append(n.tokens, next)
			want(n, false, false)
		},
		"the lease ends during the request": func(t *testing.T, n *testNode) {
			rotate(n)
			n.store().Inject(store.Fault{Delay: 2 * time.Second, Times: 1})
			time.AfterFunc(time.Second, func() { n.deposed.Store(true) })
			testenv.Must(t, n.a.renewProofsOnce(n.ctx))
			want(n, false, false)
		},
		"the rotation changes during the request": func(t *testing.T, n *testNode) {
			rotate(n)
			was := *n.state.Rotation()
			for _, now := range []*state.Rotation{nil, {To: "other", Phase: was.Phase}, {To: was.To, Phase: state.RotationRetire}} {
				n.state.Tokens.Rotation = now
				_, err := n.a.renewProof(n.ctx, &was, n.dest())
				testenv.Must(t, err)
				want(n, false, false)
			}
		},
		"the old token counts until it is retired": func(t *testing.T, n *testNode) {
			rotate(n)
			for _, counts := range []bool{true, false} {
				testenv.Must(t, n.a.renewProofsOnce(n.ctx))
				if n.owner().ProvedBy(n.a.Keys()[0]) != counts {
					t.Errorf("the old token proves ownership: %t", !counts)
				}
				n.state.Tokens.Rotation.Phase = state.RotationRetire
			}
		},
		"a copy does not lock out the original": func(t *testing.T, n *testNode) {
			rotate(n)
			testenv.Must(t, n.owner().Replace(n.ctx, n.store(), termRecord(9, rivalAddress), n.a.Keys()[0]))
			n.restart()
			wantError(t, n.a.renewProofsOnce(n.ctx), owner.ErrOutlived.Error())
			want(n, false, false)
		},
	}, testURL, secondURL)
}
