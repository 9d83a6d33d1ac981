// This file names the temporary objects with which package store tests a store, so that store
// implementations can recognize them.

package store

// CheckKeyPrefix starts the key of every such object. Users' lifecycle rules refer to it, so it must not change.
const CheckKeyPrefix = "lsnode-check-"
