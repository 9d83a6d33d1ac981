#!/bin/sh
# Builds statically linked binaries that can run in an otherwise empty container image.
#
#   deploy/build-static.sh DIR [PACKAGE...]     default: ./cmd/lsnode ./deploy/demo-app
#
# VERSION is the version that "lsnode version" prints and that nodes report to each other. It
# defaults to Go's VCS information. The build needs Go and a C compiler with a static C library
# (Debian: libc6-dev). To cross-compile, set GOARCH and CC.
#
# A statically linked glibc can neither load SQLite extensions nor resolve names, so extension
# loading is disabled and Go does name lookups. SQLite needs nothing else that static glibc lacks.
# We use glibc because Debian ships it for every cross-compiler, and musl only for the native
# architecture.
set -eu
dir="$1"
shift
[ $# -gt 0 ] || set -- ./cmd/lsnode ./deploy/demo-app
mkdir -p "$dir"
# Build the SQLite extension lsnode.so for embedding, so that "lsnode extension" works without a
# compiler. The generator runs here, so it is built for this machine even when cross-compiling.
arch="$(go env GOARCH)"
(cd internal/optional/extension && CGO_ENABLED=0 GOOS="$(go env GOHOSTOS)" GOARCH="$(go env GOHOSTARCH)" go run ./generate "$arch")
for package in "$@"; do
	CGO_ENABLED=1 go build -trimpath \
		-tags netgo,osusergo,sqlite_omit_load_extension,sqlite_fts5,sqlite_math_functions,sqlite_dbstat \
		-ldflags "-s -w -linkmode external -extldflags \"-static\" -X main.release=${VERSION:-}" -o "$dir/" "$package"
done
