// Package quorum finds out from which position on a majority of the voters has a database on
// disk. The primary has a [Barrier] for each term; every node that keeps databases answers it by package
// positions. Whoever waits for a majority, a sync or the archive, waits here.
package quorum
