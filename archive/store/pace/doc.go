// Package pace limits the rate at which a store is read, so that background work leaves bandwidth for
// urgent work.
package pace
