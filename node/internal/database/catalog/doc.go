// Package catalog knows which databases a node has and where their files are: those that its
// operator named, those that were found in the watched directory, and the copies that the node
// placed itself. It opens none of them.
package catalog
