package reconcile

import "slices"

// pageCount is the number of pages in a simulated database. A page's content is just a number, and every
// write uses a new one, so the pages show which writes produced them.
const pageCount = 3

type content [pageCount]int32

// Special values in place of an index into world.files:
//
//   - none: there is no file.
//   - held: the file is a read-only placeholder, which keeps applications from creating a database of their
//     own.
const (
	none = -1
	held = -2
)

// pair is a database file and its WAL, as indexes into world.files and world.wals.
type pair struct{ file, wal int }

var nothing = pair{none, none}

// databaseFile models a main database file. The model assumes that SQLite is crash-safe, so checkpointed
// pages are durable.
type databaseFile struct {
	pages    content
	fenced   bool // the file's header marks the database read-only
	released bool // has the extended attribute that "lsnode release" sets
	garbage  bool // not a valid database
	resized  bool // has a different page size than the cluster's database
	// foreign is set if the content came from outside the cluster. Only the test harness knows this, not the
	// simulated node.
	foreign bool
	// mixed is set if the file may combine pages of two databases, for example because another file's WAL was
	// checkpointed into it. Only the invariant checks use this field.
	mixed bool
	// rotten holds the images that disk faults have left in the file, until its repair. builtOnRotten is set if a commit
	// has modified one of them. Only the invariant checks use these fields.
	rotten        content
	builtOnRotten bool
}

// walFile models a -wal file and its -shm.
type walFile struct {
	// salt is incremented when the WAL restarts. Each new WAL starts at a different multiple of 1000, so that
	// salts do not collide.
	salt    int32
	commits []commit
	copied  int // number of commits checkpointed into the database file
	synced  int // number of commits that are durable
	// The index of the database file that this WAL belongs to, or -1 once the WAL has been used with a
	// different database. The simulated node cannot see this field.
	of int

	// The disagrees flag is set if the wal-index lists frames that the WAL lacks. The simulated lsnode cannot
	// commit to such a WAL. It therefore cannot set the database's read-only flag, which takes a commit.
	disagrees bool
	revoked   bool // lsnode made the wal-index unusable, to lock all connections out
	// fenced is set once lsnode believes that it has stopped all writes by invalidating the wal-index. If an
	// application still commits afterward, the simulation fails.
	fenced bool
}

// commit is one transaction in a WAL.
type commit struct {
	id    int32 // unique ID, which models the WAL's running checksum
	mask  uint8 // bit set of the pages written
	pages content
	// fenced is set if this commit marks the database read-only. That mark is in the header page, so the field
	// is ignored if the commit does not write that page.
	fenced bool
	// The own flag is set if lsnode made the commit, rather than an application.
	own bool
}

func (l *walFile) cut(n int) {
	l.commits = slices.Clone(l.commits[:n])
	l.copied, l.synced = min(l.copied, n), min(l.synced, n)
}

// newest returns the 1-based index of the last commit that wrote page, or 0 if none did.
func (l *walFile) newest(page int) int {
	for i, c := range slices.Backward(l.commits) {
		if c.mask&(1<<page) != 0 {
			return i + 1
		}
	}
	return 0
}

// view returns the content that SQLite reads from a file and its WAL, and whether the database is marked
// read-only. The WAL may be nil.
func view(f *databaseFile, l *walFile) (c content, closed bool) {
	c, closed = f.pages, f.fenced
	if l == nil {
		return c, closed
	}
	for page := range pageCount {
		if n := l.newest(page); n > l.copied {
			c[page] = l.commits[n-1].pages[page]
			if page == 0 {
				closed = l.commits[n-1].fenced
			}
		}
	}
	return c, closed
}

// viewOf returns the content that SQLite reads from the files in p, and whether the database is marked
// read-only. The WAL may be missing.
func (w *world) viewOf(p pair) (c content, closed bool) {
	if p.wal < 0 {
		return view(&w.files[p.file], nil)
	}
	return view(&w.files[p.file], &w.wals[p.wal])
}

// checkpoint copies the WAL's commits into the database file. It stops at the oldest snapshot that an open
// reader uses. It skips a page if the WAL has a newer version of it beyond that snapshot.
func (w *world) checkpoint(p pair) bool {
	f, l := &w.files[p.file], &w.wals[p.wal]
	to := len(l.commits)
	for _, n := range w.nodes {
		if n != nil && n.reader.wal == p.wal {
			to = min(to, n.mark)
		}
	}
	if to <= l.copied || l.revoked {
		return false
	}
	f.mixed = f.mixed || l.of != p.file
	for page := range pageCount {
		if n := l.newest(page); n > l.copied && n <= to {
			f.pages[page] = l.commits[n-1].pages[page]
			if page == 0 {
				f.fenced = l.commits[n-1].fenced
			}
		}
	}
	l.copied, l.synced = to, max(l.synced, to)
	return true
}

func differing(a, b content) (mask uint8) {
	for page := range pageCount {
		if a[page] != b[page] {
			mask |= 1 << page
		}
	}
	return mask
}

// write appends a commit to the WAL w.wals[wal]. Like SQLite, it first restarts a fully checkpointed WAL that
// has no readers. Pass keep=true to prevent that restart.
func (w *world) write(wal int, c commit, keep bool) {
	l := &w.wals[wal]
	if l.copied == len(l.commits) && l.copied > 0 && !keep && !w.hasReader(wal) {
		l.salt++
		l.commits, l.copied, l.synced = nil, 0, 0
	}
	w.serial++
	c.id = w.serial
	l.commits = append(slices.Clip(l.commits), c)
}

// hasReader reports whether a long-running reader is using the WAL.
func (w *world) hasReader(wal int) bool {
	return slices.ContainsFunc(w.nodes[:], func(n *node) bool { return n.reader.wal == wal })
}

// makeFile and makeWAL create files that are not linked at any path yet.
func (w *world) makeFile(f databaseFile) int {
	w.files = append(w.files, f)
	return len(w.files) - 1
}

func (w *world) makeWAL(of int, commits ...commit) int {
	w.serial++
	w.wals = append(w.wals, walFile{salt: w.serial * 1000, commits: commits, synced: len(commits), of: of})
	return len(w.wals) - 1
}

// state is one version of a database's content. Each state links to the state that it was derived from, so
// the states form a tree.
type state struct {
	// parent is the index in world.states of the database version that this one was derived from, or 0 if there
	// is none.
	parent   int32
	content  content
	accepted bool // An application was told that this commit succeeded, so it must not vanish.
	// excused is set if this version of the database may vanish without failing the simulation, for example
	// because an operator or a disk fault destroyed it.
	excused bool
}

// commit simulates an application's transaction that writes the given page. If the header argument is true, it
// also writes the header page (index 0). If the keep argument is true, the WAL is not restarted.
func (w *world) commit(p pair, page int, header, keep bool) {
	from, _ := w.viewOf(p)
	if f := &w.files[p.file]; f.rotten[page] != 0 && from[page] == f.rotten[page] {
		f.builtOnRotten = true
	}
	to := from
	to[page] = w.newImage()
	if header || page == 0 {
		to[0] = w.newImage()
		w.counters[to[0]] = w.counters[from[0]] + 1
	}
	parent := w.byContent[from]
	if w.wals[p.wal].of != p.file {
		w.wals[p.wal].of = none
	}
	// Require this commit to survive, unless the database was already corrupt or had another database's WAL.
	w.newState(parent, to, parent != 0 && w.wals[p.wal].of != none)
	w.write(p.wal, commit{mask: differing(from, to), pages: to}, keep)
}

func (w *world) newImage() int32 { w.images++; return w.images }

// newDatabase returns content that is unrelated to the cluster's database.
func (w *world) newDatabase() (c content) {
	for page := range c {
		c[page] = w.newImage()
	}
	w.newState(0, c, true)
	return c
}

func (w *world) newState(parent int32, c content, accepted bool) int32 {
	w.states = append(w.states, state{parent: parent, content: c, accepted: accepted})
	id := int32(len(w.states) - 1)
	w.byContent[c] = id
	return id
}

// descendsFrom reports whether the first state equals the second or was derived from it.
func (w *world) descendsFrom(s, other int32) bool {
	for s != 0 && s != other {
		s = w.states[s].parent
	}
	return s == other && s != 0
}
