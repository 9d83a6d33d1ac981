package sqlitedb

// Apart runs a function on a new goroutine and waits for it to return. A goroutine's stack stays large long
// after a deep call, so running such calls through Apart saves memory when thousands of goroutines spend
// most of their time waiting.
func Apart(do func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		do()
	}()
	<-done
}
