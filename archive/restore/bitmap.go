package restore

// bitmap is a set of small integers that grows as needed.
type bitmap struct{ words []uint64 }

func (b *bitmap) has(n uint32) bool {
	return int(n/64) < len(b.words) && b.words[n/64]&(1<<(n%64)) != 0
}

// add inserts n and reports whether it was absent.
func (b *bitmap) add(n uint32) bool {
	if b.has(n) {
		return false
	}
	b.set(n, true)
	return true
}

func (b *bitmap) set(n uint32, in bool) {
	if !in {
		return
	}
	if need := int(n/64) + 1; need > len(b.words) {
		b.words = append(b.words, make([]uint64, need-len(b.words))...)
	}
	b.words[n/64] |= 1 << (n % 64)
}
