package archiving

import (
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// trial is the input of claimant.judge. It starts as a restart: node n of cluster c, which began in epoch 1, is primary
// in epoch 5, and the archive ends with its own commit 40 of epoch 4.
type trial struct {
	claimant
	o   owner.Owner
	app heldDatabase
}

func position(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	return walstream.Position{Epoch: epoch, TXID: txid, Checksum: walstream.Checksum(txid)}
}

func newTrial(t *testing.T) *trial {
	key, st := []byte("key"), store.NewMemory(nil)
	testenv.Must(t, owner.Claim(t.Context(), st, "c", key))
	o, err := owner.Read(t.Context(), st)
	testenv.Must(t, err)
	o.Epoch, o.Term, o.Members = 4, owner.Term{Began: 1, Node: "n", Since: time.Unix(4, 0)}, []owner.Member{{Address: "a"}}
	s := &state.State{ClusterID: "c", FirstEpoch: 1, Primary: state.Primary{Node: "n", Epoch: 5, Since: time.Unix(5, 0)},
		History:   []state.Term{{Epoch: 4, Node: "n"}, {Epoch: 5, Node: "n", Start: map[string]state.Position{"app": position(4, 40)}}},
		Failovers: []state.Failover{{Epoch: 4, Promoted: time.Unix(4, 0)}, {Epoch: 5, Promoted: time.Unix(5, 0)}}}
	return &trial{claimant{State: s, keys: [][]byte{key}, address: "a", sole: true}, o, heldDatabase{name: "app", highest: 4,
		head: position(4, 40), manifests: []layout.Epoch{{Cluster: "c", Epoch: 4, Node: "n"}}}}
}

// recoveredFrom makes the claimant a cluster that node r has bootstrapped from some archive that ended at start.
func (x *trial) recoveredFrom(start walstream.Position) {
	began := (uint64(start.Epoch)/1e6+1)*1e6 + 1
	x.State = &state.State{ClusterID: "c", FirstEpoch: began, Primary: state.Primary{Node: "r", Epoch: began, Since: time.Unix(9, 0)},
		History: []state.Term{{Epoch: began, Node: "r", Start: map[string]state.Position{"app": start}}}}
}

// startedEmpty makes the claimant an unrelated cluster.
func (x *trial) startedEmpty() {
	x.ClusterID, x.Primary.Node, x.History, x.Failovers = "other", "e", []state.Term{{Epoch: 1, Node: "e"}}, nil
}

// takenByRecovery lets node r bootstrap from the archive and write to it.
func (x *trial) takenByRecovery() {
	x.o.Floor, x.o.Epoch, x.o.Term = 1e6, 1e6+1, owner.Term{Began: 1e6 + 1, Node: "r", Since: time.Unix(9, 0)}
	x.app.highest, x.app.head = 1e6+1, position(1e6+1, 45)
	x.app.manifests = append([]layout.Epoch{{Cluster: "c", Epoch: 1e6 + 1, Node: "r"}}, x.app.manifests...)
}

func TestOnlyDescendantsWriteToArchive(t *testing.T) {
	admit, refuse, take := ruling{}, ruling{refusal: "yes"}, ruling{take: true}
	unrelated, ifGone := ruling{refusal: "yes", unrelated: true}, ruling{probe: true, watch: true}
	reset := func(epoch uint64) ruling { return ruling{watch: true, reset: true, overtake: epoch} }
	overtake := func(epoch uint64) ruling { return ruling{reset: true, overtake: epoch} }
	for name, tt := range map[string]struct {
		change      func(*trial)
		want, adopt ruling // without and with --adopt-archive
	}{
		// The record is this cluster's own, and decides alone.
		"own: restart":                     {func(*trial) {}, admit, admit},
		"own: upgrade":                     {func(x *trial) { x.o.Term = owner.Term{} }, admit, admit},
		"own: first epoch forgotten":       {func(x *trial) { x.FirstEpoch = 3 }, admit, admit},
		"own: term older than its memory":  {func(x *trial) { x.o.Epoch = 2 }, admit, admit},
		"own: current term":                {func(x *trial) { x.o.Epoch, x.o.Term, x.held = 5, termOf(x.State), true }, admit, admit},
		"own: moved after a stop":          {func(x *trial) { x.address, x.o.Term.Stopped = "b", true }, admit, admit},
		"own: moved or freshly copied":     {func(x *trial) { x.address = "b" }, ruling{watch: true}, ruling{watch: true}},
		"own: reset":                       {func(x *trial) { x.o.Epoch = 7 }, reset(7), reset(7)},
		"own: reset to the same epoch":     {func(x *trial) { x.o.Epoch = 5 }, reset(5), reset(5)},
		"own: reset of an older version":   {func(x *trial) { x.o.Epoch, x.o.Term = 5, owner.Term{} }, reset(5), reset(5)},
		"own: reset, then restarts":        {func(x *trial) { x.o.Term.Since = time.Unix(3, 0) }, reset(0), reset(0)},
		"own: image of a stopped host":     {func(x *trial) { x.address, x.o.Epoch, x.o.Term.Stopped = "b", 7, true }, overtake(7), overtake(7)},
		"own: copy":                        {func(x *trial) { x.address, x.o.Epoch = "b", 7 }, refuse, take},
		"own: copy that ran elsewhere":     {func(x *trial) { x.address, x.o.Term.Since = "b", time.Unix(3, 0) }, refuse, take},
		"own: refused copy after restarts": {func(x *trial) { x.refusedAt = 4 }, refuse, take},
		"own: copy while original is down": {func(x *trial) { x.refusedAt, x.o.Epoch, x.o.Term.Stopped = 7, 7, true }, refuse, take},
		"own: displaced while running":     {func(x *trial) { x.o.Epoch, x.held = 7, true }, refuse, take},
		"own: just taken back":             {func(x *trial) { x.refusedAt, x.o.Epoch, x.o.Term.Node = 7, 1e6, "" }, overtake(1e6), overtake(1e6)},
		"own: in its first epoch":          {func(x *trial) { x.FirstEpoch = 4 }, admit, admit},
		"own: a member's forgotten term": {func(x *trial) {
			x.FirstEpoch, x.o.Term.Node, x.Nodes = 3, "m", map[string]state.Node{"m": {}}
		}, admit, admit},
		"own: reset of all hosts":        {func(x *trial) { x.address, x.peers, x.o.Epoch = "b", []string{"a"}, 7 }, reset(7), reset(7)},
		"own: copy with another epoch":   {func(x *trial) { x.address, x.o.Term.Since = "b", time.Unix(5, 0) }, refuse, take},
		"own: moved with other voters":   {func(x *trial) { x.address, x.sole = "b", false }, admit, admit},
		"own: moved while running":       {func(x *trial) { x.address, x.held = "b", true }, admit, admit},
		"own: copy after lsnode recover": {func(x *trial) { x.refusedAt, x.Recovered = 4, 1e6 }, admit, admit},
		"own: long after it was taken back": {func(x *trial) {
			x.refusedAt, x.o.Epoch, x.o.Term.Node, x.Primary.Epoch = 7, 1e6, "", 1e6+101
		}, admit, admit},

		"recovery from this destination": {func(x *trial) { x.recoveredFrom(position(4, 30)); x.restored = true }, admit, admit},
		"recovery, then a restart":       {func(x *trial) { x.recoveredFrom(position(4, 40)); x.o.Floor = 1e6 }, admit, admit},
		"recovery from a current copy":   {func(x *trial) { x.recoveredFrom(position(4, 40)) }, ifGone, ifGone},
		"destination that lagged":        {func(x *trial) { x.recoveredFrom(position(6, 50)) }, ifGone, ifGone},
		"destination that missed two recoveries": {func(x *trial) {
			x.recoveredFrom(position(1e6+1, 50))
			x.app.ancestors = []walstream.Position{position(4, 45)}
		}, ifGone, ifGone},
		"rehearsal from a rehearsal, with its manifests": {func(x *trial) {
			x.recoveredFrom(position(1e6+1, 50))
			x.app.ancestors = []walstream.Position{position(4, 39), position(3, 20)}
		}, unrelated, unrelated},
		"destination with a database deleted since": {func(x *trial) {
			x.recoveredFrom(position(0, 0))
			x.Deleted = map[string]state.Position{"app": position(6, 50)}
		}, ifGone, ifGone},
		"destination with a skipped database": {func(x *trial) { x.recoveredFrom(position(0, 0)); x.Unregistered = []string{"app"} }, ifGone, ifGone},

		"rehearsal":                        {func(x *trial) { x.recoveredFrom(position(4, 39)) }, unrelated, unrelated},
		"rehearsal of an earlier epoch":    {func(x *trial) { x.recoveredFrom(position(3, 50)) }, unrelated, unrelated},
		"rehearsal without a new database": {func(x *trial) { x.recoveredFrom(position(4, 40)); x.app.name = "tenant" }, unrelated, unrelated},
		"rehearsal from a rehearsal":       {func(x *trial) { x.recoveredFrom(position(1e6+1, 50)) }, unrelated, unrelated},
		"rehearsal after lsnode recover":   {func(x *trial) { x.recoveredFrom(position(4, 39)); x.Recovered = 2e6 }, unrelated, unrelated},
		"rehearsal with other content":     {func(x *trial) { x.recoveredFrom(position(4, 40)); x.app.head.Checksum++ }, unrelated, unrelated},
		"rehearsal, record of old version": {func(x *trial) { x.recoveredFrom(position(4, 39)); x.o.Term = owner.Term{} }, unrelated, unrelated},
		"rehearsal, no record":             {func(x *trial) { x.recoveredFrom(position(4, 39)); x.o = owner.Owner{} }, unrelated, unrelated},
		"rehearsal locked the archive, then restored an older copy": {func(x *trial) {
			x.recoveredFrom(position(4, 39))
			x.o.Floor = 1e6
		}, unrelated, unrelated},
		"recovery whose archive was taken back": {func(x *trial) {
			x.recoveredFrom(position(4, 40))
			x.restored, x.o.Epoch, x.o.Term = true, 2e6, owner.Term{Began: 1}
		}, refuse, take},

		"recovery long after the floor was set": {func(x *trial) { x.recoveredFrom(position(4, 40)); x.o.Floor = 1 }, ifGone, ifGone},
		"rehearsal with the original's node ID": {func(x *trial) {
			x.recoveredFrom(position(4, 39))
			x.History[0].Node = "n"
		}, unrelated, unrelated},
		"another cluster with the same node ID": {func(x *trial) { x.startedEmpty(); x.History[0].Node = "n" }, refuse, unrelated},
		"another cluster that skips the name":   {func(x *trial) { x.startedEmpty(); x.Unregistered = []string{"app"} }, refuse, unrelated},
		"a sibling's shorter history": {func(x *trial) {
			x.o, x.FirstEpoch, x.app.manifests[0].Node, x.app.head = owner.Owner{}, 4, "sibling", position(4, 30)
		}, unrelated, unrelated},
		"record deleted, own newer commits": {func(x *trial) {
			x.o, x.FirstEpoch, x.app.highest, x.app.head = owner.Owner{}, 4, 5, position(5, 50)
		}, admit, admit},
		"record deleted at a destination that lagged": {func(x *trial) { x.recoveredFrom(position(6, 50)); x.o = owner.Owner{} }, admit, admit},
		"no manifest at a destination that lagged":    {func(x *trial) { x.recoveredFrom(position(6, 50)); x.app.manifests = nil }, ifGone, ifGone},

		"empty cluster":                 {(*trial).startedEmpty, refuse, unrelated},
		"empty cluster, no record":      {func(x *trial) { x.startedEmpty(); x.o = owner.Owner{} }, unrelated, unrelated},
		"empty cluster, no backup":      {func(x *trial) { x.startedEmpty(); x.app.name = "" }, refuse, take},
		"adopter of a longer history":   {func(x *trial) { x.recoveredFrom(position(4, 50)); x.ClusterID = "other" }, refuse, unrelated},
		"adopter of an identical copy":  {func(x *trial) { x.recoveredFrom(position(4, 40)); x.ClusterID = "other" }, refuse, take},
		"new destination":               {func(x *trial) { x.o, x.app.name = owner.Owner{}, "" }, admit, admit},
		"record deleted":                {func(x *trial) { x.o = owner.Owner{} }, admit, admit},
		"record deleted, reset":         {func(x *trial) { x.o, x.app.highest = owner.Owner{}, 7 }, overtake(7), overtake(7)},
		"record deleted after takeover": {func(x *trial) { x.takenByRecovery(); x.o = owner.Owner{} }, refuse, take},
		"taken by a recovery":           {(*trial).takenByRecovery, refuse, take},
		"taken, own epochs expired":     {func(x *trial) { x.takenByRecovery(); x.app.manifests = x.app.manifests[:1] }, refuse, unrelated},
		"interrupted recovery":          {func(x *trial) { x.o.Floor = 1e6 }, refuse, take},
		"another token":                 {func(x *trial) { x.keys = nil }, refuse, take},
	} {
		for adopt, want := range map[bool]ruling{false: tt.want, true: tt.adopt} {
			x := newTrial(t)
			tt.change(x)
			x.adopt = adopt
			got := x.judge(x.o, nil)
			if got.survey && !strings.HasPrefix(name, "own:") {
				h := &holdings{}
				if x.app.name != "" {
					h.databases = append(h.databases, x.app)
				}
				got = x.judge(x.o, h)
			}
			if got.refusal != "" {
				got.refusal = refuse.refusal
			}
			if got != want {
				t.Errorf("%s, adopt %v: %+v, want %+v", name, adopt, got, want)
			}
		}
	}
}
