#!/bin/sh
# The steps of TestSyncthingScripts. Run it in new network, mount and PID namespaces:
#
#   sh syncthing.sh EXAMPLES EMPTY-DIRECTORY
set -eu
examples=$(realpath "$1")
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs "$2"
cd "$2"
uploads="Tom's <up> & \"loads\"" # Syncthing and setup.sh escape these characters differently

fail() {
	echo "$*"
	exit 1
}

# on HOST COMMAND... runs a command with that host's network and system directories.
on() {
	ip netns exec "host$1" sh -ec '
		for path in /etc /var/lib /usr/local/bin; do mount --bind "$0$path" "$path"; done
		exec "$@"' "$@"
}

# setup HOST DIRECTORY [ADDRESS=ID]...
setup() {
	host=$1 directory=$2
	shift 2
	mkdir -p "$host/$directory"
	on "$host" sh "$examples/setup.sh" root "$host/$directory" "$@"
}

# refuses MESSAGE COMMAND... requires that the command fails with that message.
refuses() {
	message=$1
	shift
	if output=$("$@" 2>&1); then fail "$* succeeds, want the error: $message"; fi
	printf %s "$output" | grep -qF "$message" || fail "$* prints $output, want: $message"
}

# copy waits for the connection between the hosts, and for the files.
copy() {
	for _ in $(seq 120); do
		if on 1 sync-uploads wait; then return; fi
		sleep 0.5
	done
	fail "the files are not copied"
}

ip link add link1 type veth peer link2
for host in 1 2; do
	mkdir -p $host/etc $host/upper $host/work $host/var/lib $host/usr/local/bin
	mount -t overlay -o lowerdir=/etc,upperdir=$host/upper,workdir=$host/work overlay $host/etc
	mkdir -p $host/etc/systemd/system
	ip netns add host$host
	ip link set link$host netns host$host up
	ip -n host$host address add 10.0.0.$host/24 dev link$host
	ip -n host$host link set lo up
done

mkdir -p 1/database "1/$uploads/travel-journal"
touch 1/database/data 1/database/data-shm
refuses 'belongs to a database' setup 1 database

(cd "1/$uploads" && touch travel-journal/1.jpg about-shm app.data-wal)
first=10.0.0.1=$(setup 1 "$uploads")
second=10.0.0.2=$(setup 2 "$uploads")
refuses 'already copies' setup 1 previews
for host in 1 2; do
	setup $host "$uploads" "$first" "$second"
	on $host syncthing serve --home /var/lib/syncthing-uploads --no-browser --no-restart >$host/log 2>&1 &
done
copy
ls "2/$uploads/travel-journal/1.jpg" "2/$uploads/about-shm"
[ ! -e "2/$uploads/app.data-wal" ] || fail "a WAL was copied"

decomposed=$(printf 'cafe\314\201.jpg')
touch "1/$uploads/$decomposed"
refuses 'such as "caf' on 1 env UPLOADS_WAIT=60 sync-uploads wait
rm "1/$uploads/$decomposed" || fail "the upload was renamed"
copy

# Syncthing has rewritten its configuration by now.
refuses 'already copies' setup 1 previews "$first" "$second"
[ ! -e 1/previews/.stignore ] || fail "the refused setup has changed the directory"
mv "1/$uploads" 1/moved
ln -s moved "1/$uploads"
setup 1 moved "$first" "$second"

# After a reset, Syncthing's own default configuration would use public services.
mv 2/var/lib/syncthing-uploads 2/var/lib/earlier
setup 2 previews
grep -q '<globalAnnounceEnabled>false' 2/var/lib/syncthing-uploads/config.xml || fail "a reset host uses global discovery"
