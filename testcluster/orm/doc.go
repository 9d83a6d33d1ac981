// Package orm tests an embedded node with the libraries that Go services commonly use: GORM for queries, and goose
// or golang-migrate for migrations. It is a separate module, so that lsnode's users do not inherit those dependencies.
//
//	go test -C testcluster/orm ./...
package orm
