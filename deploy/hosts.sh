#!/bin/sh
# Usage: hosts.sh [OPTION]... [USER@]HOST[=ADDRESS]...
#
# Installs, reconfigures or upgrades lsnode on all hosts of a cluster, over SSH. Put a release's
# .deb or .rpm next to this script or in the current directory. Each host needs systemd, root or
# passwordless sudo, and port 7400 (TCP and UDP) open to the other hosts.
#
#   HOST                 a name, an IP address, or an alias from ~/.ssh/config
#   HOST=ADDRESS         connect to HOST with SSH, but replicate over ADDRESS, such as a private IP
#   --db [NAME=]PATH     a new or existing database; repeatable
#   --user USER          the application's user, which lsnode also runs as (default: lsnode)
#   --port [PORT=]APP    proxy port 80, or PORT, to the application's port APP; repeatable
#   --exec COMMAND       run and supervise the application
#   --exec-on WHERE      run it only on the "primary" (the default with --port), or "always" on every host
#   --exec-primary CMD   run and supervise a job worker, on the primary only
#   --exec-dir DIR       the application's working directory
#   --writable DIR       another directory that the application may write to; repeatable
#   --archive URL        back up continuously to this location; repeatable
#   --env FILE           a .env file with variables for lsnode and the application
#   --exec-health PATH   the page that shows whether the application has started
#   --token TOKEN        the token of a lost cluster, to recover it from --archive on empty hosts
#   --adopt-archive      recover from --archive although the token is lost too
#   --replace            rename a new host's file that is not a replica; applies to this run only
#   --SETTING VALUE      any other flag of "lsnode setup", such as --timing wan
#
# All hosts are checked before any is changed. Settings that you omit stay unchanged, and a new or
# reinstalled host copies them from a member. Nodes restart one at a time, the primary last. A new
# --exec, --exec-primary or --exec-dir restarts only the application, the primary's first, without
# a failover. So does --env, unless it changes a variable that lsnode reads.
# After an interruption, run the same command again.
#
# If nginx or Caddy uses port 80, pass --port 8080=8000 and let that web server forward to port 8080.
# Variables from an earlier --env remain. --writable creates the directory, for logs, caches or
# media. If the host has a sandbox, it also allows writes there under /home, /etc or /usr. A new
# list of directories replaces the old one.
#
# Add web4, with an existing host's settings:
#   sh hosts.sh web1 web2 web3 web4
# Change a setting or a variable:
#   sh hosts.sh --env changed.env web1 web2 web3
# Upgrade to the packages next to this script:
#   sh hosts.sh web1 web2 web3
# Recover, with all of the lost cluster's flags:
#   sh hosts.sh --token "$(cat cluster.token)" --archive URL ... web1 web2 web3
#
# The SSH variable overrides the command that connects to a host.
set -eu

# switches lists the flags of "lsnode setup" that take no value.
switches='adopt-archive archive-votes db-dir-nested ephemeral exec-supervise extension metrics-summary no-promote nonvoter or-join proxy-sync replace witness'
# stage is the directory on each host that holds a package until it is installed.
stage=/var/cache/lsnode-setup
ssh=${SSH:-ssh -o ConnectTimeout=10}
here=$(cd "$(dirname "$0")" && pwd)

usage() {
	printf 'hosts.sh: %s\nRun "sh hosts.sh --help" for usage.\n' "$1" >&2
	exit 2
}
fail() {
	printf 'hosts.sh: %s\n' "$1" >&2
	exit 1
}
# report HOST MESSAGE prints a message prefixed with the host's name.
report() { printf '%s: %s\n' "${1#*@}" "$2"; }
# quote quotes a string as a single shell word.
quote() { printf "'%s'" "$(printf %s "$1" | sed "s/'/'\\\\''/g")"; }
# encode converts its standard input, which may be binary, to a printf format that reproduces it.
encode() { od -An -vto1 | tr -d ' \n' | sed 's/.../\\&/g'; }

# "on HOST SCRIPT" runs a shell script as root on a host. SCRIPT must not contain secrets, because
# sudo logs it.
on() { $ssh "$1" "sh -c $(quote "[ \$(id -u) = 0 ] || exec sudo -n sh -c $(quote "$2"); $2")"; }

# Hosts are numbered. "store N" saves these variables for host N, and "load N" restores them:
#
#   host      the SSH destination
#   address   HOST:PORT for replication
#   role      "down" if the node is not ready, "primary" if it is the primary, otherwise "follower"
#   file      the package to install; empty if there is nothing to install
#   staged    nonempty if the package is in $stage
store() { eval "host$1=\$host address$1=\$address role$1=\$role file$1=\$file staged$1=\$staged"; }
load() { eval "host=\$host$1 address=\$address$1 role=\$role$1 file=\$file$1 staged=\$staged$1"; }

settings='' env='' token='' port=7400 deploying='' per_host='' once='' all='' count=0
while [ $# -gt 0 ]; do
	case $1 in
	-h | --help) sed -n '2,/^set -eu/s/^# \{0,1\}//p' "$0" && exit ;;
	--*=*) flag=${1%%=*} value=${1#*=} ;;
	--?*)
		flag=$1
		case " $switches " in
		*" ${flag#--} "*) value=true ;;
		*)
			case ${2---} in --*) usage "$flag requires a value" ;; esac
			value=$2 && shift
			;;
		esac
		;;
	-*) usage "unknown option $1" ;;
	'' | *= | *=*=* | *[!A-Za-z0-9@=:._%\[\]-]*) usage "argument $((count + 1)) of the host list is not [USER@]HOST[=ADDRESS]; quote values that contain spaces" ;;
	*)
		count=$((count + 1)) host=${1%%=*} address='' role=down file='' staged=''
		case $1 in *=*) address=${1#*=} ;; esac
		all="$all $count"
		store $count
		shift
		continue
		;;
	esac
	shift
	case $flag in
	--env)
		[ -z "$env" ] || usage "--env can be used only once; combine the files"
		[ "$value" != - ] || value=/dev/stdin
		if [ ! -r "$value" ] || [ -d "$value" ]; then fail "cannot read the file passed to --env"; fi
		env=$(encode <"$value") deploying=yes
		continue
		;;
	--token) token=$value && continue ;;
	--replace | --adopt-archive) once="$once $(quote "$flag=$value")" ;;
	--listen) port=${value##*:} ;;
	--name | --advertise) per_host=$flag ;;
	--exec | --exec-primary | --exec-dir | --exec-health | --exec-env-file) deploying=yes ;;
	--check | --await | --export) usage "$flag is a flag of \"lsnode setup\" only" ;;
	esac
	settings="$settings $(quote "$flag=$value")"
done
[ $count -gt 0 ] || usage "no hosts specified"
[ $count = 1 ] || [ -z "$per_host" ] || usage "$per_host would be the same on all hosts; to set addresses, use HOST=ADDRESS"

# inspect queries $host over SSH. It sets $role, and stores NAME=VALUE lines such as the installed
# version in $facts. "fact NAME" then prints one value.
# shellcheck disable=SC2016 # the remote shell expands these variables
inspect() {
	facts=$(on "$host" 'data=/var/lib/lsnode config=/etc/lsnode/lsnode.yml
		[ ! -d /run/systemd/system ] || echo systemd=yes
		if command -v dpkg >/dev/null; then
			echo "platform=deb $(uname -m)"
			dpkg-query -W -f "\${db:Status-Status}=\${Version}\n" lsnode 2>/dev/null
		elif command -v rpm >/dev/null; then
			echo "platform=rpm $(uname -m)"
			rpm -q --qf "installed=%{VERSION}-%{RELEASE}\n" lsnode 2>/dev/null
		fi
		! grep -qs "^token-file:" $config || echo configured=yes
		if grep -qs "\"cluster\"" $data/identity.json; then
			# Like lsnode, follow no link to a file that the owner of the directory may be unable to read.
			token=$(exec <$data/cluster.token
				[ "$(stat -Lc %u /proc/self/fd/0)" = "$(stat -Lc %u $data)" ] ||
					[ "$(stat -Lc %h /proc/self/fd/0) $(readlink /proc/self/fd/0)" = "1 $(realpath $data)/cluster.token" ] || exit
				cat) || [ ! -e $data/cluster.token ] || echo foreign=yes
			echo "token=$token"
			address=$(sed -n "s/^advertise: *[\"'\'']*\([][A-Za-z0-9:._%-]*\).*/\1/p" $config 2>/dev/null)
			echo "address=$address"
			case ${address%:*} in *[!0-9.]*) ;; *) grep -qswF -- "${address%:*}" /proc/net/fib_trie || echo moved=yes ;; esac
		fi
		if ! lsnode health --data-dir $data >/dev/null 2>&1; then echo role=down
		elif lsnode status --data-dir $data --json | grep -m 1 "\"role\":" | grep -q primary; then echo role=primary
		else echo role=follower; fi' </dev/null) ||
		fail "cannot run commands as root on $host; check that \"ssh $host\" works, as root or with passwordless sudo"
	[ -z "$(fact foreign)" ] ||
		fail "/var/lib/lsnode/cluster.token on $host is a link to another user's file; copy it from another host"
	role=$(fact role)
}
fact() { printf '%s\n' "$facts" | sed -n "s/^$1=//p"; }

# choose_address sets $address, the replication address of $host. If the command line gives none, a
# cluster member keeps its configured address, unless it is down and no longer has that IP address.
# The fallback is the name or address that SSH connects to.
choose_address() {
	if [ -z "$address" ] && { [ "$role" != down ] || [ -z "$(fact moved)" ]; }; then address=$(fact address); fi
	if [ -z "$address" ]; then
		# Resolve an SSH alias to its host name, because the other hosts do not know this machine's aliases.
		case ${ssh%% *} in ssh | */ssh) address=$($ssh -G "$host" </dev/null 2>/dev/null | sed -n 's/^hostname //p') ;; esac
		address=${address:-${host#*@}}
	fi
	case $address in
	\[*\]) address=$address:$port ;;
	\[*) ;;
	*:*:*) address="[$address]:$port" ;;
	*:*) ;;
	*) address=$address:$port ;;
	esac
}

# choose_package sets $file to the package to install on $host. $file stays empty if that version is
# already installed, or if lsnode is installed and no package is found.
choose_package() {
	case $(fact platform) in
	'deb x86_64') name='lsnode_*_amd64.deb' ;;
	'deb aarch64') name='lsnode_*_arm64.deb' ;;
	'rpm x86_64') name='lsnode-*.x86_64.rpm' ;;
	'rpm aarch64') name='lsnode-*.aarch64.rpm' ;;
	*) fail "${host#*@}: packages exist only for dpkg and rpm on x86_64 and aarch64; see docs/install.md for other systems" ;;
	esac
	for dir in "$here" .; do
		for found in "$dir"/$name; do
			[ -e "$found" ] || continue
			[ -z "$file" ] || fail "several packages match $name in $dir; keep only the version to install"
			file=$found
		done
		[ -z "$file" ] || break
	done
	if [ -z "$file" ]; then
		[ -n "$(fact installed)" ] || fail "${host#*@}: no package $name found; put it next to this script"
		report "$host" "no package $name found; keeping version $(fact installed)"
		return
	fi
	version=${file##*/lsnode?}
	case $file in
	*.deb) version=${version%_*} ;;
	*.rpm) version=${version%.*.rpm} ;;
	esac
	# A prerelease's version has a tilde where its file name may have a dot.
	[ "$(fact installed | tr '~' .)" != "$(printf %s "$version" | tr '~' .)" ] || file=''
}

# upload N copies the package, if there is one, to host N and extracts its binary. The new version can
# then check the host before it is installed. upload also loads the variables of host N, and sets
# $lsnode to the binary to run there.
upload() {
	load "$1"
	lsnode=lsnode
	[ -n "$file" ] || return 0
	lsnode=$stage/lsnode
	[ -z "$staged" ] || return 0
	staged=yes && store "$1"
	case $file in
	*.deb) extract='dpkg-deb --fsys-tarfile package | tar -xO ./usr/bin/lsnode' ;;
	*.rpm) extract='if command -v cpio >/dev/null; then rpm2cpio package | cpio -i --quiet --to-stdout "*usr/bin/lsnode"
		else rpm2archive - <package | tar -xzO --wildcards "*usr/bin/lsnode"; fi' ;;
	esac
	on "$host" "[ -L $stage ] || rm -rf $stage
		mkdir -p $stage && cd $stage && rm -f package lsnode && cat >package && [ \$(wc -c <package) = $(wc -c <"$file") ] &&
		{ $extract; } >lsnode && [ -s lsnode ] && chmod 755 lsnode" <"$file" ||
		fail "${host#*@}: cannot upload and unpack ${file##*/}; check the file and the free space in $stage"
}

clean_up() {
	for n in $all; do
		load "$n"
		[ -z "$staged" ] || on "$host" "rm -rf $stage" </dev/null || true
	done
}
trap clean_up EXIT
trap 'exit 130' INT TERM

# install N installs the uploaded package, if there is one, on host N. It retries for about five
# minutes while the package manager is locked. The remote loop outlives an interrupted run, so it stays in
# that run's directory, and cannot install the upload of the next run.
install() {
	load "$1"
	lsnode=lsnode
	case $file in
	'') return ;;
	*.deb) installer='dpkg --force-confold -i' ;;
	*.rpm) installer='rpm -U --replacepkgs --oldpackage' ;;
	esac
	report "$host" "installing ${file##*/}"
	on "$host" "cd $stage && for try in \$(seq 100); do
			[ package -ef $stage/package ] || { output='the upload has been removed'; break; }
			if output=\$(LC_ALL=C $installer ./package 2>&1); then [ ! package -ef $stage/package ] || rm -r $stage; exit; fi
			case \$output in *lock*) [ \$try != 1 ] || echo \"waiting for the package manager: \$output\"; sleep 3 ;; *) break ;; esac
		done
		echo \"\$output\"; exit 1" </dev/null >&2 ||
		fail "${host#*@}: cannot install the package; fix the error above and run the same command again"
	file='' staged='' && store "$1"
}

# show_waiting COMMAND... merges a command's messages into its output, but reports each reason for a wait
# immediately. A pipeline drops the command's exit status, so a last line marks success.
show_waiting() {
	{ "$@" 2>&1 && printf '\nhosts.sh: succeeded\n'; } | (
		while IFS= read -r line || [ -n "$line" ]; do
			case $line in
			'hosts.sh: succeeded') exit 0 ;;
			'waiting: '*) report "$host" "$line" >&2 ;;
			*) printf '%s\n' "$line" ;;
			esac
		done
		exit 1
	)
}

# setup [FLAG] runs "lsnode setup" on $host and stores its output in $output. The commands are sent on
# standard input, which keeps the token and other secrets out of sudo's log.
setup() {
	output=$(
		show_waiting on "$host" sh <<-END
			{
			secrets=\$(mktemp -d) || exit
			trap 'rm -rf "\$secrets"' EXIT
			trap 'exit 1' HUP INT TERM PIPE
			printf '$env' >"\$secrets/env"
			printf %s $(quote "$inherited") >"\$secrets/inherited"
			LSNODE_TOKEN_IS_NEW=$token_is_new LSNODE_TOKEN=$(quote "$token") $lsnode setup ${1:-} --env=- --inherit="\$secrets/inherited" \
				$(quote "--advertise=$address") $(quote "--peers=$peers") --bootstrap-expect=$count $settings <"\$secrets/env"
			}
		END
	) && return
	case $output in *'unknown flag --check'* | *'unknown flag --inherit'*)
		output="this version of lsnode is older than hosts.sh; use the script and the package of one release" ;;
	esac
	[ "${1:-}" != --check ] || output="$output
No host was changed."
	[ -z "$deployed" ] || output="$output
The new release is still running on:$deployed. Fix the error and run the same command again, or deploy the previous release."
	fail "${host#*@}: ${output#lsnode: }"
}

# await [FLAGS] waits until the lsnode service on $host is ready, and stores a summary in $output.
# After a failure it shows the last error of the other hosts too, because the cause may be there.
await() {
	output=$(on "$host" "lsnode setup --await 2>&1" </dev/null) && return
	failed=$host
	for n in $all; do
		load "$n"
		# --replace applies to this run only, even if the run fails.
		case $once in *--replace=true*) on "$host" "sed -i '/^replace: true\$/d' /etc/lsnode/lsnode.yml" </dev/null || true ;; esac
		[ "$host" = "$failed" ] || report "$host" "$(last_error)" >&2
	done
	fail "${failed#*@}: ${output#lsnode: }"
}

# last_error prints the health of $host and, unless it is ready, the last warning or error in its log.
last_error() {
	on "$host" 'lsnode health --data-dir /var/lib/lsnode 2>&1 ||
		journalctl --unit=lsnode --lines=500 --output=cat --no-pager | grep -E "^lsnode: |\"level\":\"(WARN|ERROR)\"" | tail -n 1' \
		</dev/null 2>&1 | sed 's/^lsnode: //'
}

# with_role ROLE prints the numbers of the hosts whose role is ROLE.
with_role() { for n in $all; do load "$n" && if [ "$role" = "$1" ]; then echo "$n"; fi; done; }

# Inspect all hosts.
peers='' members='' joining='' others='' deployed='' reported='' configured='' inherited='' cluster_token='' token_is_new=''
for i in $all; do
	load "$i"
	inspect
	[ -n "$(fact systemd)" ] || fail "${host#*@}: systemd is not running; see docs/install.md for other ways to run lsnode"
	choose_address
	case ,$peers, in *,"$address",*) fail "two hosts have the address $address; list each host once, or use HOST=ADDRESS" ;; esac
	peers=$peers${peers:+,}$address
	choose_package
	store "$i"
	configured=$configured$(fact configured)
	if [ -n "$(fact token)" ]; then
		cluster_token=${cluster_token:-$(fact token)}
		if [ "$role" = primary ]; then members="$i $members"; else members="$members $i"; fi
	else
		joining=yes
	fi
done
token=${token:-$cluster_token}
[ -n "$settings$env$configured$members" ] ||
	fail "none of these hosts is in a cluster; pass --db to create one, or also list the hosts of the cluster to join"

# If any host is new, fetch the settings that it copies from a cluster member. A witness (a voter
# without databases) exports no settings, so try the members in turn.
for i in ${joining:+$members}; do
	upload "$i"
	inherited=$(on "$host" "$lsnode setup --export" </dev/null) || fail "${host#*@}: cannot read the settings to copy to new hosts"
	[ -z "$inherited" ] || break
done

for i in $all; do
	upload "$i"
	setup --check
done

# Start all hosts that are down before waiting for any, because they may need each other for a quorum.
# During a deploy, wait for the nodes but not for their applications. An application may need a schema
# migration that the primary has not run yet.
down=$(with_role down) running="$(with_role follower) $(with_role primary)"
for i in $down; do
	install "$i"
	setup
	report "$host" "$output"
	case $output in *'NO BACKUP FOUND'*) ;; *) [ -n "$token" ] || token_is_new=yes ;; esac # the other hosts warn if the first does
	[ -n "$token" ] || token=$(on "$host" 'cat /etc/lsnode/cluster.token' </dev/null)
done
for i in $down; do load "$i" && await ${deploying:+--node-only}; done

# Upgrade and reconfigure the running nodes. The primary is last, so that it hands over only once.
for i in $running; do
	load "$i"
	upgrade=$file
	install "$i"
	setup --node-only
	[ "$output$upgrade" != unchanged ] || [ -z "$deploying" ] || continue
	[ "$output" != unchanged ] || [ -z "$upgrade" ] || output='installed; settings unchanged'
	report "$host" "$output"
	reported="$reported $i "
	await
done

# Deploy the new release by restarting the applications. Start with the primary, because schema
# migrations run there.
if [ -n "$deploying" ]; then
	for i in $running; do load "$i" && inspect && store "$i"; done
	order=$(with_role primary)
	for i in $running; do [ "$i" = "$order" ] || others="$others $i"; done
	for i in $order $others; do
		load "$i"
		setup
		case $output$reported in unchanged*" $i "*) ;; *) report "$host" "$output" ;; esac
		deployed="$deployed ${host#*@}"
	done
fi

for i in $all; do # check every host again: only the primary checks the archive, and the primary may have changed
	load "$i"
	await
	report "$host" "$output"
done
on "$host" 'lsnode status --data-dir /var/lib/lsnode' </dev/null
