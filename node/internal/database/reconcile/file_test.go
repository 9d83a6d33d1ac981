package reconcile

import "slices"

// pageCount is how many pages a database has here. Each write of a page has a number of its own, so that
// a content tells all that it was made of.
const pageCount = 3

type content [pageCount]int32

// none is no file, or nothing open; held is a placeholder at a path.
const (
	none = -1
	held = -2
)

// pair is a database file with its WAL, as numbers in the world.
type pair struct{ file, wal int }

var nothing = pair{none, none}

// databaseFile is what a path leads to. SQLite's crash safety is taken for granted: what was copied into it
// is durable.
type databaseFile struct {
	pages    content
	closed   bool // byte 18
	released bool // the extended attribute
	garbage  bool // no database
	resized  bool // its pages have another size than the cluster's
	foreign  bool // for the judge alone: people have put it there
	mixed    bool // likewise: another file's WAL was copied into it
}

// walFile is one -wal with its -shm.
type walFile struct {
	salt    int32 // grows by one with each restart; another file's is far away
	commits []commit
	copied  int // of commits, into the database file
	synced  int // of commits
	of      int // for the judge alone: the file that it was made for; none: people have mixed it

	disagrees bool // the index lists frames that the WAL lacks: the mark cannot be committed
	revoked   bool // no connection can use the index
	fenced    bool // for the judge alone: a node or guard has fenced it while it disagreed
}

// commit is what one transaction has put into a WAL.
type commit struct {
	id     int32 // stands for the running checksum
	mask   uint8 // the pages that it has
	pages  content
	closed bool // byte 18, if it has page 0
	own    bool // lsnode's: a mark, or what it applied
}

func (l *walFile) cut(n int) {
	l.commits = slices.Clone(l.commits[:n])
	l.copied, l.synced = min(l.copied, n), min(l.synced, n)
}

// newest returns the last commit with a page, counted from 1; 0: none has it.
func (l *walFile) newest(page int) int {
	for i, c := range slices.Backward(l.commits) {
		if c.mask&(1<<page) != 0 {
			return i + 1
		}
	}
	return 0
}

// view is what SQLite reads.
func view(f *databaseFile, l *walFile) (c content, closed bool) {
	c, closed = f.pages, f.closed
	if l == nil {
		return c, closed
	}
	for page := range pageCount {
		if n := l.newest(page); n > l.copied {
			c[page] = l.commits[n-1].pages[page]
			if page == 0 {
				closed = l.commits[n-1].closed
			}
		}
	}
	return c, closed
}

// viewOf is what is read of a pair, whose WAL may be gone.
func (w *world) viewOf(p pair) (c content, closed bool) {
	if p.wal < 0 {
		return view(&w.files[p.file], nil)
	}
	return view(&w.files[p.file], &w.wals[p.wal])
}

// checkpoint copies the WAL into the file as far as readers allow: a page that has a newer image stays.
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
				f.closed = l.commits[n-1].closed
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

// write appends a commit, to a WAL that begins anew if all of it is copied and nobody needs it.
func (w *world) write(wal int, c commit, keep bool) {
	l := &w.wals[wal]
	if l.copied == len(l.commits) && l.copied > 0 && !keep && !w.reads(wal) {
		l.salt++
		l.commits, l.copied, l.synced = nil, 0, 0
	}
	w.serial++
	c.id = w.serial
	l.commits = append(slices.Clip(l.commits), c)
}

// reads tells whether somebody reads in a WAL for long.
func (w *world) reads(wal int) bool {
	return slices.ContainsFunc(w.nodes[:], func(n *node) bool { return n.reader.wal == wal })
}

// makeFile and makeWAL make files that no path leads to yet.
func (w *world) makeFile(f databaseFile) int {
	w.files = append(w.files, f)
	return len(w.files) - 1
}

func (w *world) makeWAL(of int, commits ...commit) int {
	w.serial++
	w.wals = append(w.wals, walFile{salt: w.serial * 1000, commits: commits, synced: len(commits), of: of})
	return len(w.wals) - 1
}

// state is a content that a database had: who made it out of what.
type state struct {
	parent   int32 // 0: nobody made it out of anything
	content  content
	accepted bool // an application's commit
	excused  bool // people or disks have destroyed what had it
}

// commit has an application write one page, and the first one too if header.
func (w *world) commit(p pair, page int, header, keep bool) {
	from, _ := w.viewOf(p)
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
	w.newState(parent, to, parent != 0 && w.wals[p.wal].of != none) // who goes on with a mixture is told not to
	w.write(p.wal, commit{mask: differing(from, to), pages: to}, keep)
}

func (w *world) newImage() int32 { w.images++; return w.images }

// newDatabase is one that has nothing to do with the cluster's.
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

// has tells whether a state was made out of another one, or is it.
func (w *world) has(s, other int32) bool {
	for s != 0 && s != other {
		s = w.states[s].parent
	}
	return s == other && s != 0
}
