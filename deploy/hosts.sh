#!/bin/sh
# Installs, reconfigures or upgrades lsnode on all hosts of a cluster, over SSH:
#
#   hosts.sh [--db [NAME=]PATH]... [--user USER] [--port [PORT=]APP] [--exec COMMAND]
#            [--archive URL]... [--env FILE] [--SETTING[=VALUE]]... [USER@]HOST...
#
# Put a release's .deb or .rpm next to this script or in the current directory. Each host needs
# systemd, root or passwordless sudo, and port 7400 (TCP and UDP) open to the other hosts.
#
#   --db       a new or existing database; its directory is created if necessary
#   --user     the application's user, which lsnode also runs as; default: a dedicated user
#   --port     proxy port 80, or PORT, on each host to the application's port APP
#   --exec     let lsnode run the application and restart it when the node becomes primary
#   --env      file of NAME=VALUE lines for the service, such as archive credentials
#   --SETTING  any flag listed by "lsnode run --help"
#
# Running the script again applies only what is missing: first on the hosts that are down, without
# waiting between them, then on one host at a time, the primary last. Settings that are not given
# stay unchanged. The SSH variable overrides the command used to reach a host (default "ssh").
set -eu

usage() {
	sed -n '4,5s/^# \{0,1\}//p' "$0" >&2
	exit 2
}
fail() {
	echo "hosts.sh: $*" >&2
	exit 1
}
# quote quotes a string as a single shell word.
quote() {
	printf "'%s'" "$(printf %s "$1" | sed "s/'/'\\\\''/g")"
}

here=$(cd "$(dirname "$0")" && pwd)
settings='' env=/dev/null
while [ $# -gt 0 ]; do
	case $1 in
	--db | --user | --port | --exec | --archive | --env) [ $# -ge 2 ] || usage ;;
	esac
	case $1 in
	--env) env=$2 && shift ;;
	--db | --user | --port | --exec | --archive) settings="$settings $(quote "$1=$2")" && shift ;;
	--?*) settings="$settings $(quote "$1")" ;;
	-*) usage ;;
	*) break ;;
	esac
	shift
done
[ $# -gt 0 ] || usage
[ -r "$env" ] || fail "$env can't be read"

# on HOST SCRIPT runs a shell script as root on a host.
on() {
	${SSH:-ssh} "$1" "sh -c $(quote "[ \$(id -u) = 0 ] || exec sudo -n sh -c $(quote "$2"); $2")"
}

# package sets $file to the package that matches a host's package manager and architecture.
package() {
	kind=$(on "$1" 'command -v dpkg || command -v rpm; uname -m' </dev/null) || fail "$1 can't be reached, or not as root"
	case $(echo "$kind" | tr '\n' ' ') in
	*dpkg\ x86_64\ ) name='lsnode_*_amd64.deb' ;;
	*dpkg\ aarch64\ ) name='lsnode_*_arm64.deb' ;;
	*rpm\ x86_64\ ) name='lsnode-*.x86_64.rpm' ;;
	*rpm\ aarch64\ ) name='lsnode-*.aarch64.rpm' ;;
	*) fail "$1 is a machine for which there is no package: $kind" ;;
	esac
	for dir in "$here" .; do
		file=$(find "$dir" -maxdepth 1 -name "$name")
		case $(echo "$file" | wc -w) in
		0) ;;
		1) return ;;
		*) fail "there are several packages for $1 in $dir: leave one there" ;;
		esac
	done
	fail "$1 needs $name: put it beside this script"
}

# install installs the package unless the host has that version. It retries while the package
# manager is locked.
# shellcheck disable=SC2016 # dpkg expands it
install() {
	package "$1"
	version=${file##*/lsnode?}
	case $file in
	*.deb) version=${version%_*} has='dpkg-query -W -f "\${db:Status-Status} \${Version}" lsnode' put='dpkg --force-confold -i' ;;
	*.rpm) version=${version%.*.rpm} has='rpm -q --qf "installed %{VERSION}-%{RELEASE}" lsnode' put='rpm -U --replacepkgs --oldpackage' ;;
	esac
	[ "$(on "$1" "$has 2>/dev/null || true" </dev/null)" != "installed $version" ] || return 0
	tell "$1" "installing ${file##*/}"
	on "$1" "file=\$(mktemp) && cat >\$file && [ \$(wc -c <\$file) = $(wc -c <"$file") ] || exit 1
		for try in \$(seq 100); do
			if said=\$(LC_ALL=C $put \$file 2>&1); then rm \$file; exit; fi
			case \$said in *lock*) [ \$try != 1 ] || echo \"waiting: \$said\"; sleep 3 ;; *) break ;; esac
		done
		rm \$file; echo \"\$said\"; exit 1" <"$file" >&2 || fail "$1: the package can't be installed: see above; then give the same command again"
}

# tell prints a message prefixed with a host's name.
tell() { echo "${1#*@}: $2"; }

# make installs and configures lsnode on a host. If $token is still empty, it then reads the
# cluster token from this host, to pass to the other hosts.
make() {
	install "$1"
	said=$({ echo "LSNODE_TOKEN=$token" && cat "$env"; } | on "$1" "lsnode setup --env=- --advertise=${1#*@}:7400 --peers=$peers --bootstrap-expect=$hosts $settings 2>&1") ||
		fail "${1#*@}: $said"
	tell "$1" "$said"
	[ -n "$token" ] || token=$(on "$1" 'cat /etc/lsnode/cluster.token' </dev/null)
}

# ready waits until a host's configuration has taken effect, and stores the output in $said.
ready() {
	said=$(on "$1" 'lsnode setup --await 2>&1' </dev/null) || fail "${1#*@}: $said"
}

# Classify each host as down, up or primary, and fetch the token of the existing cluster, if any.
down='' up='' primary='' token='' peers='' hosts=$#
for host in "$@"; do
	peers="$peers${peers:+,}${host#*@}:7400"
	state=$(on "$host" 'cd /var/lib/lsnode 2>/dev/null && grep -q "\"cluster\"" identity.json && cat cluster.token || echo none
		if ! lsnode health --data-dir . >/dev/null 2>&1; then echo down
		elif lsnode status --data-dir . --json | grep -m 1 "\"role\":" | grep -q primary; then echo primary
		else echo up; fi' </dev/null 2>/dev/null) || fail "$host can't be reached, or not as root"
	case $state in
	*down) down="$down $host" ;;
	*primary) primary=$host ;;
	*) up="$up $host" ;;
	esac
	case $state in none*) ;; *) token=${token:-${state%%[!a-z0-9-]*}} ;; esac
done
for host in $down; do make "$host"; done
for host in $down; do ready "$host"; done
for host in $up $primary; do
	make "$host"
	ready "$host"
done
for host in "$@"; do # the primary may have changed, and only it knows the archive's state
	ready "$host"
	tell "$host" "$said"
done
on "$1" 'lsnode status --data-dir /var/lib/lsnode' </dev/null
