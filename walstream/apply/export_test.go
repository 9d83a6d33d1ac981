package apply

// HoldsBuffers reports whether the replica has the buffers that it frees when it is idle.
func (r *Replica) HoldsBuffers() bool {
	r.apply.Lock()
	defer r.apply.Unlock()
	return r.apply.page1 != nil
}
