package sqlitedb

// Apart runs a function on a new goroutine and waits for it to return. A goroutine's stack stays large long
// after a deep call, so running such calls through Apart saves memory when thousands of goroutines spend
// most of their time waiting.
func Apart(do func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		growStack(0)
		do()
	}()
	<-done
}

// growStack enlarges the caller's stack to the size that a deep call needs. The runtime otherwise doubles it several
// times during that call, and must adjust every frame each time.
//
//go:noinline
func growStack(i int) byte {
	var frame [12 << 10]byte
	return frame[i]
}
