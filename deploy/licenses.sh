#!/bin/sh
# Prints the licenses of the third-party code in a static lsnode binary, and of the root certificates
# in its image. Run it in the repository's root, on the machine that builds the binary.
#
# It fails if a Go module has no license. It only warns if this machine lacks the texts for glibc or
# the certificates, because their paths depend on the distribution. A published release requires them.
set -eu
export LC_ALL=C

# section NAME FILE... prints each file that exists under a heading, and fails if none does.
section() {
	name=$1 found=false
	shift
	for file; do
		[ -f "$file" ] || continue
		printf '==== %s: %s\n\n' "$name" "${file##*/}"
		cat "$file" || exit
		echo
		found=true
	done
	$found
}

# directory NAME DIR prints the license files in a directory, and fails if it has none.
directory() {
	section "$1" "$2"/[Ll][Ii][Cc][Ee][Nn]* "$2"/[Nn][Oo][Tt][Ii][Cc][Ee]* "$2"/[Cc][Oo][Pp][Yy][Ii][Nn][Gg]*
}

unlicensed() {
	echo "licenses: $1 has no license file; check whether it may be distributed" >&2
	exit 1
}

packages() {
	GOOS=linux GOARCH=$1 CGO_ENABLED=1 go list -deps \
		-f '{{with .Module}}{{if not .Main}}{{$.ImportPath}} {{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/lsnode
}

cat <<'END'
lsnode includes the software below, and SQLite, which is in the public domain.

"go mod download MODULE@VERSION" fetches the source of a Go module. The source of the statically
linked GNU C Library (glibc) is at https://sourceware.org/glibc/, and in the source packages of the
distribution that built this binary. To link lsnode with another version of that library, run
deploy/build-static.sh in lsnode's source, which is at https://github.com/lsnode/lsnode.

END
directory Go "$(go env GOROOT)" || unlicensed Go

# Code that a module has copied from elsewhere has its own license, in or above the package's directory.
linked=$(packages amd64 && packages arm64)
echo "$linked" | while read -r package module version dir; do
	while [ "$package" != "$module" ]; do
		echo "$package $module $version $dir"
		package=${package%/*}
	done
	echo "$module $module $version $dir"
done | sort -u | while read -r package module version dir; do
	directory "$package $version" "$dir${package#"$module"}" || [ "$package" != "$module" ] || unlicensed "$module"
done

# Debian's copyright file only refers to the text of the LGPL. The last path is Fedora's.
section glibc /usr/share/doc/libc6/copyright /usr/share/common-licenses/LGPL-2.1 /usr/share/licenses/glibc/* ||
	echo "licenses: warning: found no license of glibc; add your C library's before you distribute this build" >&2
section "root certificates (only in images)" /usr/share/doc/ca-certificates/copyright ||
	echo "licenses: warning: found no license of the root certificates; add it before you distribute an image" >&2
