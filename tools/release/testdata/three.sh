# Starts three Debian containers with systemd and SSH, and runs a script in a fourth, which plays
# the operator's machine:
#
#   three.sh DEBIAN OLD NEW SCRIPT      DEBIAN is a root file system; OLD and NEW are release directories
#
# SCRIPT can use the releases in /old and /new, the variables HOST1, HOST2 and HOST3, and the
# helpers below. LSNODE_TEST_DOCKER_FLAGS adds flags to "docker run", such as a larger CPU share on a
# busy machine, where starved nodes would fail over.
set -eu
debian=$1 old=$2 new=$3 script=$4
dir=$(mktemp -d)
name=lsnode-hosts-$$
end() {
	set +e
	docker rm -f $name-1 $name-2 $name-3 $name-own
	docker network rm $name
	docker image rm $name
	mkdir "$dir/cgroup" && unshare --mount sh -c "mount -t cgroup2 cgroup2 $dir/cgroup && find $dir/cgroup/$name-* -depth -type d -exec rmdir {} +"
	rm -rf "$dir"
} >/dev/null 2>&1
trap end EXIT
trap 'exit 1' TERM INT

tar -C "$debian" -c . | docker import - $name >/dev/null
docker network create --internal $name >/dev/null
ssh-keygen -q -t ed25519 -N '' -f "$dir/key"
# shellcheck disable=SC2016 # the shell in each container expands this command
# If /boot-takes exists, the host stays off the network for that many seconds at boot.
away='[ ! -s /boot-takes ] || { ip link set eth0 down; sleep $(cat /boot-takes); ip link set eth0 up; rm /boot-takes; }'
# Give each container its own cgroup v2 hierarchy. systemd requires one, even if this machine uses cgroup v1.
cgroups='umount -R /sys/fs/cgroup; mount -t cgroup2 cgroup2 /sys/fs/cgroup'
# shellcheck disable=SC2016
# On the first boot, mask the proxies and load balancers. A test script that needs one starts it itself.
first='[ -e /booted ] || { touch /booted; mkdir -p /var/log/journal; for one in caddy haproxy keepalived nginx; do ln -sf /dev/null /etc/systemd/system/$one.service; done; }'
boot="$first; $away; $cgroups; mkdir -p /sys/fs/cgroup/$name-\$HOSTNAME && echo 1 >/sys/fs/cgroup/$name-\$HOSTNAME/cgroup.procs && exec unshare --cgroup sh -c '$cgroups && exec /sbin/init'"
mkdir "$dir/backup" # the hosts share it, as a file:// archive requires
hosts=''
for i in 1 2 3; do
	docker run -d ${LSNODE_TEST_DOCKER_FLAGS:-} --name $name-$i --hostname host$i --network $name --restart always --sysctl net.ipv4.ip_unprivileged_port_start=1024 \
		--cap-add SYS_ADMIN --cap-add NET_ADMIN --cap-add SYS_BOOT --security-opt seccomp=unconfined --security-opt apparmor=unconfined --security-opt systempaths=unconfined \
		--cgroupns private --tmpfs /run --tmpfs /tmp -v "$dir/backup:/backup" -e container=docker $name sh -c "$boot" >/dev/null
	docker exec -i $name-$i sh -c 'mkdir -p -m 700 /root/.ssh && cat >/root/.ssh/authorized_keys' <"$dir/key.pub"
	hosts="$hosts HOST$i=$(docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' $name-$i)"
done
docker run -d ${LSNODE_TEST_DOCKER_FLAGS:-} --name $name-own --hostname own --network $name --init -v "$old:/old:ro" -v "$new:/new:ro" $name sleep infinity >/dev/null
docker exec -i $name-own sh -c 'mkdir -p -m 700 /root/.ssh && cat >/root/.ssh/id_ed25519 && chmod 600 /root/.ssh/id_ed25519
	printf "StrictHostKeyChecking no\nLogLevel ERROR\nConnectTimeout 5\n" >/root/.ssh/config' <"$dir/key"
{
	echo "export$hosts"
	cat <<-'END'
		set -eu
		cd /root
		hosts="root@$HOST1 root@$HOST2 root@$HOST3" db=/srv/app/app.db
		fail() {
			sleep 10
			for host in $HOST1 $HOST2 $HOST3; do echo "-- $host"; ssh root@$host journalctl -u lsnode -n 40 --no-pager -o short-precise; done
			echo "FAILED: $*"
			exit 1
		}
		each() { for host in $HOST1 $HOST2 $HOST3; do ssh root@$host "$1" || fail "$host: $1"; done; }
		# until_true retries a command every half second until it succeeds, and fails the test after 240 attempts.
		until_true() { for _ in $(seq 240); do ! "$@" >/dev/null 2>&1 || return 0; sleep 0.5; done; fail "it never succeeds: $*"; }
		status() { ssh root@$1 lsnode status --data-dir /var/lib/lsnode --json; }
		primary() { for host in $HOST1 $HOST2 $HOST3; do ! status $host | grep -m 1 '"role":' | grep -q primary || echo $host; done; }
		# start_s3 starts an S3 server at http://own:7070 with the bucket "archive".
		start_s3() {
			mkdir -p /store/archive /meta
			/new/versitygw --port :7070 --access lsnodetest --secret lsnodetestsecret --region us-east-1 posix --sidecar /meta /store >/root/s3.log 2>&1 &
			until_true curl -s http://own:7070/
		}
		epoch() { status $HOST1 | grep -m 1 '"epoch":'; }
		# start_load starts two background loops for each host: one sends HTTP reads, and one sends HTTP writes.
		start_load() {
			rm -f /root/stop /root/load.*
			loaders='' load_epoch=$(epoch) load_id=load$RANDOM
			for target in $HOST1 $HOST2 $HOST3; do
				for body in '' "-d text=$load_id"; do
					for _ in $(seq 3000); do
						[ ! -e /root/stop ] || break
						curl -s -m 30 -o /dev/null -w "%{http_code} %{method} %{time_total} $target\n" $body http://$target/ || true
						sleep 0.1
					done >>/root/load.$target &
					loaders="$loaders $!"
				done
			done
		}
		# stop_load TABLE stops the HTTP load. It fails unless all requests succeeded, TABLE has as many new rows as
		# there were writes, and there was no failover.
		stop_load() {
			touch /root/stop
			wait $loaders
			! grep -hv '^200 ' /root/load.* || fail "requests failed"
			written=$(cat /root/load.* | grep -c POST)
			stored=$(ssh root@"$(primary)" "runuser -u app -- sqlite3 $db \"SELECT count(*) FROM $1 WHERE text = '$load_id'\"")
			[ "$written" -gt 0 ] && [ "$written" = "$stored" ] || fail "$written writes were acknowledged, and $stored are stored"
			[ "$(epoch)" = "$load_epoch" ] || fail "there was a failover"
			echo "load: $(cat /root/load.* | wc -l) requests, $written writes, none failed; slowest: $(sort -k3 -n /root/load.* | tail -1)"
		}
		# refused MESSAGE COMMAND... runs a command that must fail with the message.
		refused() {
			want=$1 && shift
			! output=$("$@" 2>&1) || fail "unexpected success: $output"
			case $output in *"$want"*) ;; *) fail "no '$want' in: $output" ;; esac
		}
		for host in $HOST1 $HOST2 $HOST3; do until_true ssh root@$host true; done
	END
	cat "$script"
} | docker exec -i $name-own sh -c 'cat >/root/script'
docker exec $name-own bash /root/script
