package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"
)

// CommandVersion is the version of the commands in the Raft log. A later program
// may add a field that an older one can do without; a new kind of command, or a
// field that changes what a command means, is one that an older program must not
// skip: there [Apply] says [ErrVersion], and the node stops.
const CommandVersion = 1

// MaxHistory and MaxStarts bound the terms that are kept, and the starts in them
// all together, so that the history fits in a message. Older terms are dropped,
// but for those that hold the newest start of some database: a log that ends that
// far back is repaired by comparing pages.
const (
	MaxHistory = 512
	MaxStarts  = 20_000
)

// What a command can be refused for. The state stays as it was. With ErrVersion it
// is not what it should be: whoever gets that must not go on from it.
var (
	ErrVersion      = errors.New("written by a later version of lsnode")
	ErrInvalid      = errors.New("invalid")
	ErrOtherCluster = errors.New("another cluster")
	ErrNameTaken    = errors.New("name is taken")
	ErrUnknownNode  = errors.New("unknown node")
	ErrStaleEpoch   = errors.New("no longer the newest epoch")
	ErrOffLine      = errors.New("start position is not on the history's line")
)

// Command is one entry of the Raft log: exactly one of its pointers is set. None
// is in what an old leader made of a newer node's proposal; it does nothing.
type Command struct {
	Version        int             `json:"v"`
	Init           *Init           `json:"init,omitempty"`
	PutNode        *Node           `json:"putNode,omitempty"`
	RemoveNode     *RemoveNode     `json:"removeNode,omitempty"`
	AddDatabase    *AddDatabase    `json:"addDatabase,omitempty"`
	RemoveDatabase *RemoveDatabase `json:"removeDatabase,omitempty"`
	ResumeDatabase *ResumeDatabase `json:"resumeDatabase,omitempty"`
	Candidacy      *Candidacy      `json:"candidacy,omitempty"`
	Promote        *Promote        `json:"promote,omitempty"`
	RaiseEpoch     *RaiseEpoch     `json:"raiseEpoch,omitempty"`
	Archive        *Archive        `json:"archive,omitempty"`
	Opened         *Opened         `json:"opened,omitempty"`
	Quarantined    *Quarantined    `json:"quarantined,omitempty"`
	SetPause       *SetPause       `json:"setPause,omitempty"`

	BeginRotation   *BeginRotation   `json:"beginRotation,omitempty"`
	ConfirmRotation *ConfirmRotation `json:"confirmRotation,omitempty"`
	LeaveBehind     *LeaveBehind     `json:"leaveBehind,omitempty"`
	CancelRotation  *CancelRotation  `json:"cancelRotation,omitempty"`

	BeginTask *BeginTask `json:"beginTask,omitempty"`
	EndTask   *EndTask   `json:"endTask,omitempty"`

	SetArchiveVote *SetArchiveVote `json:"setArchiveVote,omitempty"`
	MakeVoter      *MakeVoter      `json:"makeVoter,omitempty"`

	Sent *Sent `json:"sent,omitempty"`

	SetTiming *TimingChange `json:"setTiming,omitempty"`
}

// Init names a new cluster. Repeated with the same ID it does nothing.
type Init struct {
	ClusterID string `json:"clusterID"`
}

// RemoveNode forgets a node, so that its name is free.
type RemoveNode struct {
	ID string `json:"id"`
}

// AddDatabase registers a database and begins it from nothing in the term of an
// epoch, unless that term has begun it already. Epoch zero only registers; with a File it only
// names that.
type AddDatabase struct {
	Name  string `json:"name"`
	Epoch uint64 `json:"epoch,omitempty"`
	// File is how its file is called on every node. Programs that don't know it register the database
	// all the same.
	File string `json:"file,omitempty"`
}

// RemoveDatabase unregisters a database, if it is registered. Its history stays.
type RemoveDatabase struct {
	Name string `json:"name"`
}

// Candidacy makes the next epoch, above Floor, for a node.
type Candidacy struct {
	Node  string `json:"node"`
	Floor uint64 `json:"floor,omitempty"`
}

// Promote makes the node of the newest candidacy primary. A zero start begins
// the database from nothing if no term has begun it yet, otherwise it is left
// out: an empty copy does not end a line.
type Promote struct {
	Epoch uint64              `json:"epoch"`
	Node  string              `json:"node"`
	Start map[string]Position `json:"start,omitempty"`
	At    time.Time           `json:"at"`
	// Record says how it came about; what the state knows itself is left out.
	Record *Failover `json:"record,omitempty"`
}

// RaiseEpoch sets the counter to at least Floor.
type RaiseEpoch struct {
	Floor uint64 `json:"floor"`
}

// Archive keeps the coarse progress of archiving a database.
type Archive struct {
	Database string          `json:"database"`
	Progress json.RawMessage `json:"progress"`
}

// Encode returns the command as the Raft log keeps it.
func (c Command) Encode() ([]byte, error) {
	c.Version = CommandVersion
	b, err := json.Marshal(c)
	if err != nil {
		return nil, fmt.Errorf("encode command: %w", err)
	}
	return b, nil
}

// Apply returns the state after an entry of the Raft log, and the epoch of a
// candidacy. A refused command returns its reason and the state as it was. It
// depends on nothing but its arguments.
func Apply(s *State, entry []byte) (*State, uint64, error) {
	c, err := decodeCommand(entry)
	if err != nil {
		return s, 0, err
	}
	next := s.clone()
	if err := next.apply(c); err != nil {
		return s, 0, err
	}
	return next, next.Epoch, nil
}

// decodeCommand reads an entry of the Raft log.
func decodeCommand(entry []byte) (Command, error) {
	var parts map[string]json.RawMessage
	var c Command
	if err := json.Unmarshal(entry, &parts); err != nil {
		return c, fmt.Errorf("decode command: %w: %w", ErrInvalid, err)
	}
	var version int
	if v, ok := parts["v"]; ok {
		if err := json.Unmarshal(v, &version); err != nil {
			return c, fmt.Errorf("decode command: %w: version: %w", ErrInvalid, err)
		}
	}
	switch {
	case version > CommandVersion:
		return c, fmt.Errorf("decode command: %w: it is of version %d, this program knows %d", ErrVersion, version,
			CommandVersion)
	case version < 1:
		return c, fmt.Errorf("decode command: %w: version %d", ErrInvalid, version)
	}
	for _, kind := range slices.Sorted(maps.Keys(parts)) {
		if kind != "v" && !slices.Contains(kinds, kind) {
			return c, fmt.Errorf("decode command: %w: this program knows no command %.64q", ErrVersion, kind)
		}
	}
	if err := json.Unmarshal(entry, &c); err != nil {
		return c, fmt.Errorf("decode command: %w: %w", ErrInvalid, err)
	}
	return c, nil
}

// kinds are the names of the pointers in a [Command].
var kinds = commandKinds()

func commandKinds() (names []string) {
	for field := range reflect.TypeFor[Command]().Fields() {
		if name, _, _ := strings.Cut(field.Tag.Get("json"), ","); name != "v" {
			names = append(names, name)
		}
	}
	return names
}

func (s *State) apply(c Command) error {
	switch {
	case c.Init != nil:
		return s.init(*c.Init)
	case c.PutNode != nil:
		return s.putNode(*c.PutNode)
	case c.RemoveNode != nil:
		return s.removeNode(*c.RemoveNode)
	case c.AddDatabase != nil:
		return s.addDatabase(*c.AddDatabase)
	case c.RemoveDatabase != nil:
		return s.removeDatabase(*c.RemoveDatabase)
	case c.ResumeDatabase != nil:
		return s.resumeDatabase(*c.ResumeDatabase)
	case c.Candidacy != nil:
		return s.candidacy(*c.Candidacy)
	case c.Promote != nil:
		return s.promote(*c.Promote)
	case c.RaiseEpoch != nil:
		s.Epoch = max(s.Epoch, c.RaiseEpoch.Floor) // a candidacy below it is void: promote compares
		return nil
	case c.Archive != nil:
		return s.archive(*c.Archive)
	case c.Opened != nil:
		return s.opened(*c.Opened)
	case c.Quarantined != nil:
		return s.quarantine(*c.Quarantined)
	case c.SetPause != nil:
		return s.setPause(*c.SetPause)
	case c.BeginRotation != nil:
		return s.beginRotation(*c.BeginRotation)
	case c.ConfirmRotation != nil:
		return s.confirmRotation(*c.ConfirmRotation)
	case c.LeaveBehind != nil:
		return s.leaveBehind(*c.LeaveBehind)
	case c.CancelRotation != nil:
		return s.cancelRotation(*c.CancelRotation)
	case c.BeginTask != nil:
		return s.beginTask(*c.BeginTask)
	case c.EndTask != nil:
		return s.endTask(*c.EndTask)
	case c.SetArchiveVote != nil:
		return s.setArchiveVote(*c.SetArchiveVote)
	case c.MakeVoter != nil:
		return s.makeVoter(*c.MakeVoter)
	case c.Sent != nil:
		return s.noteSent(*c.Sent)
	case c.SetTiming != nil:
		return s.setTiming(*c.SetTiming)
	}
	return fmt.Errorf("apply command: %w: it is empty", ErrInvalid)
}

func (s *State) init(c Init) error {
	switch s.ClusterID {
	case c.ClusterID:
		return nil
	case "":
		s.ClusterID = c.ClusterID
		return nil
	}
	return fmt.Errorf("name cluster %s: %w: this is %s", c.ClusterID, ErrOtherCluster, s.ClusterID)
}

var namePattern = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

func (s *State) putNode(n Node) error {
	if n.ID == "" || n.Address == "" || !namePattern.MatchString(n.Name) {
		return fmt.Errorf("put node %q (%s): %w: it needs an ID, an address and a name of 1 to 64 letters, digits, dots, underscores and hyphens",
			n.Name, n.ID, ErrInvalid)
	}
	if other, ok := s.Named(n.Name); ok && other.ID != n.ID {
		return fmt.Errorf("put node %s: %w by node %s", n.Name, ErrNameTaken, other.ID)
	}
	old, member := s.Nodes[n.ID]
	if member {
		n.Joined = old.Joined
	}
	if r := s.Rotation(); r != nil && !member {
		return fmt.Errorf("put node %s: %w: new members are admitted once that is done (phase %s)", n.Name, ErrRotating,
			r.Phase)
	}
	if s.Nodes == nil {
		s.Nodes = map[string]Node{}
	}
	s.Nodes[n.ID] = n
	delete(s.Dropped, n.ID)
	return nil
}

func (s *State) removeNode(c RemoveNode) error {
	if _, ok := s.Nodes[c.ID]; !ok {
		return fmt.Errorf("remove node %s: %w", c.ID, ErrUnknownNode)
	}
	delete(s.Nodes, c.ID)
	if s.Candidate == c.ID {
		s.Candidate = ""
	}
	s.advanceRotation()
	return nil
}

func (s *State) addDatabase(c AddDatabase) error {
	if !namePattern.MatchString(c.Name) || c.Name == "." || c.Name == ".." {
		return fmt.Errorf("add database %q: %w name", c.Name, ErrInvalid)
	}
	if c.Epoch != 0 {
		if err := s.begin(c.Name, c.Epoch); err != nil {
			return err
		}
	}
	if c.File != "" {
		if s.Files == nil {
			s.Files = map[string]string{}
		}
		s.Files[c.Name] = c.File
		if c.Epoch == 0 {
			return nil
		}
	}
	s.Unregistered = slices.DeleteFunc(s.Unregistered, func(n string) bool { return n == c.Name })
	if !slices.Contains(s.Databases, c.Name) {
		s.Databases = append(s.Databases, c.Name)
		slices.Sort(s.Databases)
	}
	return nil
}

// begin lets a database begin from nothing in the newest term, if that has not
// begun it. A newer candidacy that has asked for positions already is no
// obstacle: its starts are checked against the line when it is promoted.
func (s *State) begin(db string, epoch uint64) error {
	last := len(s.History) - 1
	if last < 0 || s.History[last].Epoch != epoch {
		return fmt.Errorf("begin database %s in epoch %d: %w: that is %d", db, epoch, ErrStaleEpoch, s.Primary.Epoch)
	}
	term := s.History[last]
	if _, ok := term.Start[db]; ok {
		return nil
	}
	term.Start = maps.Clone(term.Start)
	if term.Start == nil {
		term.Start = map[string]Position{}
	}
	term.Start[db] = Position{}
	s.History[last] = term
	return nil
}

func (s *State) removeDatabase(c RemoveDatabase) error {
	if !slices.Contains(s.Databases, c.Name) {
		return nil
	}
	s.Databases = slices.DeleteFunc(s.Databases, func(n string) bool { return n == c.Name })
	s.Unregistered = append(s.Unregistered, c.Name)
	slices.Sort(s.Unregistered)
	delete(s.Archive, c.Name)
	s.forgetSent(c.Name)
	return nil
}

func (s *State) candidacy(c Candidacy) error {
	if _, ok := s.Nodes[c.Node]; !ok {
		return fmt.Errorf("record candidacy of node %s: %w", c.Node, ErrUnknownNode)
	}
	s.Epoch = max(s.Epoch, c.Floor) + 1
	s.Candidate = c.Node
	return nil
}

func (s *State) promote(c Promote) error {
	if c.Epoch != s.Epoch || c.Node != s.Candidate || c.Node == "" {
		return fmt.Errorf("promote node %s in epoch %d: %w: that is %d, of node %q", c.Node, c.Epoch, ErrStaleEpoch, s.Epoch,
			s.Candidate)
	}
	line := s.Line()
	start := map[string]Position{}
	for db, p := range c.Start {
		switch {
		case !line.OnLine(db, p) || uint64(p.Epoch) >= c.Epoch:
			return fmt.Errorf("promote node %s in epoch %d: database %s at %s: %w", c.Node, c.Epoch, db, p, ErrOffLine)
		case p.IsZero() && len(line.Segments(db)) > 0:
			// Whoever has the data may still come back.
		default:
			start[db] = p
		}
	}
	s.History = trim(append(s.History, Term{Epoch: c.Epoch, Node: c.Node, Start: start}))
	s.failover(c, s.Primary)
	s.Primary = Primary{Node: c.Node, Epoch: c.Epoch, Since: c.At}
	s.Candidate = ""
	s.endSuccession()
	return nil
}

// trim drops the oldest terms beyond MaxHistory and MaxStarts, but for those that
// hold the newest start of a database.
func trim(history []Term) []Term {
	keep, starts := 0, 0 // of the newest
	for keep < min(len(history), MaxHistory) {
		starts += len(history[len(history)-1-keep].Start)
		if starts > MaxStarts && keep > 0 {
			break
		}
		keep++
	}
	excess := len(history) - keep
	if excess == 0 {
		return history
	}
	newest := map[string]bool{} // databases begun in a later term
	for _, r := range history[excess:] {
		for db := range r.Start {
			newest[db] = true
		}
	}
	var kept []Term // of the excess, the newest first
	for i := excess - 1; i >= 0; i-- {
		needed := false
		for db := range history[i].Start {
			needed = needed || !newest[db]
			newest[db] = true
		}
		if needed {
			kept = append(kept, history[i])
		}
	}
	slices.Reverse(kept)
	return append(kept, history[excess:]...)
}

func (s *State) archive(c Archive) error {
	if !slices.Contains(s.Databases, c.Database) {
		return fmt.Errorf("record archive of database %q: %w: it is not registered", c.Database, ErrInvalid)
	}
	if s.Archive == nil {
		s.Archive = map[string]json.RawMessage{}
	}
	s.Archive[c.Database] = c.Progress
	return nil
}
