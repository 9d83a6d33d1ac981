package rows

import (
	"bufio"
	"container/heap"
	"encoding/binary"
	"io"
	"slices"
)

// tuple is the fixed-size element that a sorter orders, word by word.
type tuple [5]uint64

const tupleSize = 8 * len(tuple{})

func compareTuples(a, b tuple) int { return slices.Compare(a[:], b[:]) }

// runLength is how many tuples a sorter collects before it sorts them and writes them out. It is a variable so
// that tests can lower it.
var runLength = 1 << 17

// sorter is an external merge sort. It writes sorted runs of up to runLength tuples to a buffer that overflows
// to disk. It then merges all runs in one pass, with a small read buffer for each.
type sorter struct {
	tuples []tuple // tuples added since the last sorted run was written
	runs   spill
	ends   []int64 // the offset in runs at which each sorted run ends
}

func (s *sorter) add(t tuple) error {
	if s.tuples = append(s.tuples, t); len(s.tuples) < runLength {
		return nil
	}
	return s.writeRun()
}

func (s *sorter) writeRun() error {
	slices.SortFunc(s.tuples, compareTuples)
	for _, t := range s.tuples {
		for _, word := range t {
			s.runs.tail = binary.BigEndian.AppendUint64(s.runs.tail, word)
		}
		if err := s.runs.overflow(); err != nil {
			return err
		}
	}
	s.tuples, s.ends = s.tuples[:0], append(s.ends, s.runs.size())
	return nil
}

// drain passes every tuple to the callback in ascending order, and leaves the sorter empty.
func (s *sorter) drain(each func(tuple) error) error {
	defer s.reset()
	if len(s.ends) > 0 {
		if err := s.writeRun(); err != nil {
			return err
		}
		s.tuples = nil
		return s.merge(each)
	}
	slices.SortFunc(s.tuples, compareTuples)
	for _, t := range s.tuples {
		if err := each(t); err != nil {
			return err
		}
	}
	return nil
}

func (s *sorter) merge(each func(tuple) error) error {
	var open runHeap
	start := int64(0)
	for _, end := range s.ends {
		r := &run{from: bufio.NewReader(io.NewSectionReader(&s.runs, start, end-start))}
		if err := r.advance(); err == nil {
			heap.Push(&open, r)
		} else if err != io.EOF {
			return err
		}
		start = end
	}
	for len(open) > 0 {
		if err := each(open[0].head); err != nil {
			return err
		}
		switch err := open[0].advance(); err {
		case nil:
			heap.Fix(&open, 0)
		case io.EOF:
			heap.Pop(&open)
		default:
			return err
		}
	}
	return nil
}

func (s *sorter) reset() {
	s.tuples, s.ends = nil, nil
	s.runs.reset()
}

// run reads one of the sorted sequences of tuples that a sorter merges.
type run struct {
	from   *bufio.Reader
	head   tuple // smallest tuple that has not been merged
	buffer [tupleSize]byte
}

// advance reads the next tuple into head. It returns io.EOF at the end of the run.
func (r *run) advance() error {
	if _, err := io.ReadFull(r.from, r.buffer[:]); err != nil {
		return err
	}
	for i := range r.head {
		r.head[i] = binary.BigEndian.Uint64(r.buffer[8*i:])
	}
	return nil
}

// runHeap implements [heap.Interface]. It orders runs by their next tuple.
type runHeap []*run

func (h runHeap) Len() int           { return len(h) }
func (h runHeap) Less(i, j int) bool { return compareTuples(h[i].head, h[j].head) < 0 }
func (h runHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *runHeap) Push(r any)        { *h = append(*h, r.(*run)) }

func (h *runHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
