package history

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/testcluster/oracle"
)

// Run holds the parameters of a run.
type Run struct {
	Seed      uint64   `json:"seed"`
	Workload  string   `json:"workload"`
	Fault     string   `json:"fault"`
	Topology  string   `json:"topology,omitempty"`
	Nodes     []string `json:"nodes"`
	Databases []string `json:"databases"`
	// Replicas holds the number of read replicas of each database. They are not in Nodes.
	Replicas map[string]int `json:"replicas,omitempty"`
	// Archived is true if the run has an archive, from which the databases are restored at the end.
	Archived bool `json:"archived,omitempty"`
	// Crowded is true if other programs may have kept the machine busy. The checker then allows readers to
	// stall for longer.
	Crowded bool      `json:"crowded,omitempty"`
	Began   time.Time `json:"began"`
}

// Fault records one fault injected into the cluster.
type Fault struct {
	What string `json:"what"`
	Node string `json:"node,omitempty"` // the affected node, if there is a specific one
	// Primary names the primary that another node must take over from. It is empty if no failover is required.
	Primary string `json:"primary,omitempty"`
	At      int64  `json:"at"`
}

// Exception is a period in which some checks do not apply to a node, because lsnode cannot keep its guarantees
// under the injected fault. For example, nothing can block writes while both lsnode and its guard (a watchdog
// process) are dead.
type Exception struct {
	Node  string `json:"node"`
	From  int64  `json:"from"`
	Until int64  `json:"until"`
	// Writes is true if the injected fault can leave the node writable although it is not primary. The checker
	// then tolerates writes on that node.
	Writes bool `json:"writes,omitempty"`
	// The Reads field is true if the injected fault can disrupt reads on the node. During this period, the
	// checker then tolerates a replica that is missing, stalls or goes back to older data.
	Reads bool   `json:"reads,omitempty"`
	Why   string `json:"why"`
}

// Displacement records that the test removed a node's database file or replaced it with another file. It covers
// the period until the node repaired the file. Commits made on that node during the period may be lost, unless
// a quorum confirmed them.
type Displacement struct {
	Node     string `json:"node"`
	Database string `json:"database"`
	From     int64  `json:"from"`
	Until    int64  `json:"until"`
	// The Mixed field holds the time at which the test started writing a replacement database file. It is zero
	// unless SQLite may have applied the old WAL to the replacement, which can destroy commits. The test's
	// commits to the replacement may be lost from that time on.
	Mixed int64 `json:"mixed,omitempty"`
}

// Rewrite records a VACUUM or a rollback, which are commits that add no row.
type Rewrite struct {
	Database string `json:"database"`
	From     int64  `json:"from"`
	Until    int64  `json:"until"`
	// Rollbacks is the number of attempts to return the database to its state at the time From, or 0 for a VACUUM.
	// A rollback may remove any commit that was made in the period, and each lets readers go back once.
	Rollbacks int `json:"rollbacks,omitempty"`
}

// An Epoch value records one of two events that allow a node's replica to go back to older data:
//
//   - The node entered a new epoch (a primary's term).
//   - The node quarantined lost commits, which can also happen within an epoch. The Kept field is then true.
//
// The event happened between the times After and By.
type Epoch struct {
	Node     string `json:"node"`
	Database string `json:"database"`
	Epoch    uint64 `json:"epoch"`
	After    int64  `json:"after"`
	By       int64  `json:"by"`
	Kept     bool   `json:"kept,omitempty"`
}

// Promotion records when a node was first seen to be primary in an epoch.
type Promotion struct {
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
	At    int64  `json:"at"`
}

// Restart records that the test restarted a node that had exited unexpectedly. For example, lsnode's watchdog
// process (the guard) kills a node that hangs.
type Restart struct {
	Node string `json:"node"`
	At   int64  `json:"at"`
	Why  string `json:"why"`
}

// Commit is one row that an application tried to commit on a node.
type Commit struct {
	Node     string      `json:"node"`
	Database string      `json:"database"`
	Note     oracle.Note `json:"note"`
	// Strange marks a commit to an unrelated database file that the test swapped in for the real one. Such a
	// commit must never be replicated.
	Strange bool `json:"strange,omitempty"`
	// Sent is true if the application sent its SQL to the primary through lsnode, instead of writing to the
	// local file.
	Sent bool `json:"sent,omitempty"`
}

// Window is a period in which a node accepted writes, as shown by an unbroken series of successful test
// writes.
type Window struct {
	Node     string `json:"node"`
	Database string `json:"database"`
	From     int64  `json:"from"`
	Until    int64  `json:"until"`
}

// Reads holds one reader's observations.
type Reads struct {
	Node     string `json:"node,omitempty"` // empty for a baseline reader, which runs without lsnode
	Database string `json:"database"`
	Client   string `json:"client"`
	// The Looks field has one {time, progress} pair per read. Progress shows how recent the data was: it is the
	// sum of each writer's latest commit sequence number. It is -1 if the file was missing.
	Looks [][2]int64 `json:"looks"`
	Error string     `json:"error,omitempty"` // the failure that the reader reported, if any
}

// Copy describes the content of one database file at the end of a run. The file is a replica, a quarantined
// file, a file that lsnode renamed to make room for a replica, or a restore from the archive.
type Copy struct {
	Node     string `json:"node"`
	Database string `json:"database"`
	// Rows lists the rows of the table "register", to which each recorded [Commit] adds one row. Each element
	// is a range: writer ID, first sequence number, last sequence number.
	Rows     [][3]int64 `json:"rows"`
	Wrong    [][2]int64 `json:"wrong,omitempty"` // writer ID and sequence number of each row with the wrong content
	Checksum string     `json:"checksum,omitempty"`
	Content  string     `json:"content,omitempty"`

	Restored bool `json:"restored,omitempty"` // the file was restored from the archive

	// Entry is set if this Copy describes a database file that lsnode quarantined or renamed. It holds the
	// quarantine ID or the new file name. For a replica or a file restored from the archive, it is empty.
	Entry string `json:"entry,omitempty"`
	// Commits is the number of lost commits that this file holds, according to lsnode. It is set only for files
	// in the quarantine directory.
	Commits int64 `json:"commits"`
	// Exact is true if the Commits field is an exact count, and false if it is only a lower bound.
	Exact bool `json:"exact,omitempty"`
}

// Healed records that the cluster recovered automatically after a fault.
type Healed struct {
	Took time.Duration `json:"took"` // time from the end of the fault until recovery
}

// History is the record of one run, and the only input of [Check] and [Measure].
type History struct {
	Run           Run
	Faults        []Fault
	Exceptions    []Exception
	Displacements []Displacement
	Rewrites      []Rewrite
	Epochs        []Epoch
	Promotions    []Promotion
	Restarts      []Restart
	Commits       []Commit
	Windows       []Window
	Reads         []Reads
	Copies        []Copy
	Requests      []Request
	TenantCopies  []TenantCopy
	Calms         []Calm
	Healed        []Healed
	Problems      []string // problems detected during the run
	Verdict       *Verdict // nil until the run has been checked
}

// Verdict is the result of checking a run.
type Verdict struct {
	Problems []string `json:"problems"`
	Figures  Figures  `json:"figures"`
}

// line is one line of the history file. Exactly one field is set.
type line struct {
	Run          *Run          `json:"run,omitempty"`
	Fault        *Fault        `json:"fault,omitempty"`
	Exception    *Exception    `json:"exception,omitempty"`
	Displacement *Displacement `json:"displacement,omitempty"`
	Rewrite      *Rewrite      `json:"rewrite,omitempty"`
	Epoch        *Epoch        `json:"epoch,omitempty"`
	Promotion    *Promotion    `json:"promotion,omitempty"`
	Restart      *Restart      `json:"restart,omitempty"`
	Commit       *Commit       `json:"commit,omitempty"`
	Window       *Window       `json:"window,omitempty"`
	Reads        *Reads        `json:"reads,omitempty"`
	Copy         *Copy         `json:"copy,omitempty"`
	Request      *Request      `json:"request,omitempty"`
	TenantCopy   *TenantCopy   `json:"tenant_copy,omitempty"`
	Calm         *Calm         `json:"calm,omitempty"`
	Healed       *Healed       `json:"healed,omitempty"`
	Problem      string        `json:"problem,omitempty"`
	Verdict      *Verdict      `json:"verdict,omitempty"`
}

// File is a history file open for writing. It is safe for concurrent use.
type File struct {
	mu   sync.Mutex
	file *os.File
	out  *json.Encoder // guarded by mu
	err  error         // accumulated write errors; guarded by mu
}

// Create creates a history file. It fails if the file exists.
func Create(path string, run Run) (*File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("create history: %w", err)
	}
	h := &File{file: f, out: json.NewEncoder(f)}
	h.add(line{Run: &run})
	return h, nil
}

func (f *File) add(l line) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = errors.Join(f.err, f.out.Encode(l))
}

// Fault records a fault.
func (f *File) Fault(x Fault) { f.add(line{Fault: &x}) }

// Exception records a period in which a node is exempt from some checks.
func (f *File) Exception(x Exception) { f.add(line{Exception: &x}) }

// Displacement records that a database file was missing or replaced.
func (f *File) Displacement(x Displacement) { f.add(line{Displacement: &x}) }

// Rewrite records a VACUUM or a rollback.
func (f *File) Rewrite(x Rewrite) { f.add(line{Rewrite: &x}) }

// Epoch records that a replica changed epoch or quarantined commits.
func (f *File) Epoch(x Epoch) { f.add(line{Epoch: &x}) }

// Promotion records that a node became primary.
func (f *File) Promotion(x Promotion) { f.add(line{Promotion: &x}) }

// Restart records that a node exited unexpectedly and was restarted.
func (f *File) Restart(x Restart) { f.add(line{Restart: &x}) }

// Commit records an attempted commit and its outcome.
func (f *File) Commit(x Commit) { f.add(line{Commit: &x}) }

// Window records a period in which a node accepted writes.
func (f *File) Window(x Window) { f.add(line{Window: &x}) }

// Reads records a reader's observations.
func (f *File) Reads(x Reads) { f.add(line{Reads: &x}) }

// Copy records the final content of a database file.
func (f *File) Copy(x Copy) { f.add(line{Copy: &x}) }

// Request records a request through the proxy and its outcome.
func (f *File) Request(x Request) { f.add(line{Request: &x}) }

// TenantCopy records the final content of a tenant's database on one node.
func (f *File) TenantCopy(x TenantCopy) { f.add(line{TenantCopy: &x}) }

// Calm records a period in which every request must succeed.
func (f *File) Calm(x Calm) { f.add(line{Calm: &x}) }

// Healed records that the cluster has recovered.
func (f *File) Healed(x Healed) { f.add(line{Healed: &x}) }

// Problem records a failure that the test noticed while running, such as a crashed application. [Check] reports
// it as a violation.
func (f *File) Problem(text string) { f.add(line{Problem: text}) }

// Close closes the file and returns any errors from writing or closing it.
func (f *File) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return errors.Join(f.err, f.file.Close())
}

// Append appends a verdict to a history file.
func Append(path string, v Verdict) error {
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("append to history: %w", err)
	}
	return errors.Join(json.NewEncoder(f).Encode(line{Verdict: &v}), f.Close())
}

// Read parses a history file.
func Read(path string) (*History, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	defer f.Close()
	h := &History{}
	for in := json.NewDecoder(bufio.NewReader(f)); ; {
		var l line
		err := in.Decode(&l)
		if errors.Is(err, io.EOF) {
			return h, nil
		}
		if err != nil {
			return nil, fmt.Errorf("read history %s: %w", path, err)
		}
		h.addLine(l)
	}
}

func (h *History) addLine(l line) {
	if l.Run != nil {
		h.Run = *l.Run
	}
	h.Faults = appendIfSet(h.Faults, l.Fault)
	h.Exceptions = appendIfSet(h.Exceptions, l.Exception)
	h.Displacements = appendIfSet(h.Displacements, l.Displacement)
	h.Rewrites = appendIfSet(h.Rewrites, l.Rewrite)
	h.Epochs = appendIfSet(h.Epochs, l.Epoch)
	h.Promotions = appendIfSet(h.Promotions, l.Promotion)
	h.Restarts = appendIfSet(h.Restarts, l.Restart)
	h.Commits = appendIfSet(h.Commits, l.Commit)
	h.Windows = appendIfSet(h.Windows, l.Window)
	h.Reads = appendIfSet(h.Reads, l.Reads)
	h.Copies = appendIfSet(h.Copies, l.Copy)
	h.Requests = appendIfSet(h.Requests, l.Request)
	h.TenantCopies = appendIfSet(h.TenantCopies, l.TenantCopy)
	h.Calms = appendIfSet(h.Calms, l.Calm)
	h.Healed = appendIfSet(h.Healed, l.Healed)
	if l.Problem != "" {
		h.Problems = append(h.Problems, l.Problem)
	}
	if l.Verdict != nil {
		h.Verdict = l.Verdict
	}
}

func appendIfSet[T any](list []T, one *T) []T {
	if one == nil {
		return list
	}
	return append(list, *one)
}

// SetRows stores the keys of a database file's rows in c.Rows, as ranges. The rows map holds the CRC of each
// row in that file. The recorded map holds the CRCs that the test applications logged when they wrote the rows.
// Rows whose CRCs differ are also added to c.Wrong.
func (c *Copy) SetRows(rows map[oracle.Key]uint32, recorded map[oracle.Key]uint32) {
	keys := make([]oracle.Key, 0, len(rows))
	for k := range rows {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, oracle.Key.Compare)
	for _, k := range keys {
		if crc, known := recorded[k]; known && crc != rows[k] {
			c.Wrong = append(c.Wrong, [2]int64{k.Worker, k.Seq})
		}
		if n := len(c.Rows); n > 0 && c.Rows[n-1][0] == k.Worker && c.Rows[n-1][2]+1 == k.Seq {
			c.Rows[n-1][2] = k.Seq
		} else {
			c.Rows = append(c.Rows, [3]int64{k.Worker, k.Seq, k.Seq})
		}
	}
}

// keys returns the set of rows in c.
func (c *Copy) keys() map[oracle.Key]bool {
	all := map[oracle.Key]bool{}
	for _, r := range c.Rows {
		for seq := r[1]; seq <= r[2]; seq++ {
			all[oracle.Key{Worker: r[0], Seq: seq}] = true
		}
	}
	return all
}
