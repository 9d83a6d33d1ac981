// Package archiving is what a node does with the cluster's archive: the primary writes to each of its
// places and keeps the proof there that they are this cluster's; all nodes read from them, say how
// they do, and try out whether a restore works.
package archiving
