# Reruns hosts.sh after an interruption, with more settings, after the package was removed, and
# after lsnode was uninstalled completely. Host 3 uses RPM instead of dpkg, as openSUSE does.
app() { curl -sS --max-time 20 --fail-with-body "$@"; }
rows() { runs=$1; ssh root@$runs "runuser -u app -- sqlite3 $db 'SELECT count(*) FROM notes'"; }
has() { [ "$(rows "$1")" = "$2" ]; }
set_up() { sh /old/hosts.sh --db app=$db --user app --port 3000 --exec-on always --exec 'exec python3 /srv/app/app.py' $hosts; }

each 'useradd --system app; mkdir -p /srv/app && chown app /srv/app'
for host in $HOST1 $HOST2 $HOST3; do scp -q /new/app.py root@$host:/srv/app/; done
ssh root@$HOST3 'cat >shadow.spec && rpmbuild --quiet -bb shadow.spec && rpm -i --justdb $(find . -name "shadow*.rpm") && mv /usr/bin/dpkg /usr/bin/away' <<END
Name: shadow
Version: 4
Release: 1
Summary: As openSUSE calls it
License: none
BuildArch: noarch
Provides: /usr/sbin/useradd /bin/sh
%description
%files
END

echo "== interrupted while another program has dpkg on host 2"
ssh root@$HOST2 'perl -MFcntl -e "open(F, q(>>/var/lib/dpkg/lock-frontend)); my \$l = pack(q(s s x!8 l! l! i), F_WRLCK, 0, 0, 0, 0); fcntl(F, F_SETLK, \$l) or die; sleep 1000" >/dev/null 2>&1 & echo $! >/tmp/holder'
interrupt() {
	! timeout -s INT 30 sh /old/hosts.sh --db app=$db --user app $hosts || fail "host 2 was set up with dpkg's lock held"
	until_true ssh root@$HOST2 '! pgrep -f "[d]pkg --force-confold"' # it would race with the next run
}
interrupt
ssh root@$HOST2 'mkdir /srv/stage && ln -s /srv/stage /var/cache/lsnode-setup' # as on a host whose /var/cache is full
interrupt
ssh root@$HOST2 'kill $(cat /tmp/holder)'
set_up
[ "$(status $HOST1 | grep -c '"voter": true')" = 3 ] || fail "there are not three voters"

echo "== port 80 of each host answers, writes reach the primary, and go on while any host reboots"
for host in $HOST1 $HOST2 $HOST3; do app -d "text=from $host" http://$host/ >/dev/null; done
for host in $HOST1 $HOST2 $HOST3; do app http://$host/ | grep -c "from 1" | grep -q 3 || fail "$host doesn't show what was written"; done
! ssh root@$HOST1 'runuser -u app -- lsnode config check /etc/lsnode/lsnode.yml' 2>/root/said || fail "a user without the capability may have port 80"
grep -q CAP_NET_BIND_SERVICE /root/said || fail "$(cat /root/said)"
sent=3
for host in $HOST1 $HOST2 $HOST3; do
	ssh root@$host reboot || true
	for i in $(seq 100); do
		app -d "text=$i" --resolve site:80:$HOST1,$HOST2,$HOST3 http://site/ >said || fail "no answer to write $i while $host reboots: $(cat said)"
		sent=$((sent + 1))
		sleep 0.1
	done
	until_true ssh root@$host lsnode health --data-dir /var/lib/lsnode
done
[ "$(rows "$(primary)")" = $sent ] || fail "$sent writes were answered, and there are $(rows "$(primary)")"

echo "== one more database in a folder that only host 1 has, an archive, and another port"
ssh root@$HOST1 "install -d -o app /data/more && runuser -u app -- sqlite3 /data/more/more.db 'CREATE TABLE t(x); INSERT INTO t VALUES(1)'"
sh /old/hosts.sh --db more=/data/more/more.db --archive file:///backup/lsnode --port 8080=3000 $hosts
each 'for _ in $(seq 100); do [ "$(runuser -u app -- sqlite3 /data/more/more.db "SELECT x FROM t")" != 1 ] || exit 0; sleep 0.1; done; exit 1'
for host in $HOST1 $HOST2 $HOST3; do app http://$host:8080/ >/dev/null; done
status "$(primary)" | tr -d ' \n' | grep -q '"archive":{"url":"file:///backup/lsnode","state":"ok"' || fail "there is no archive: $(status "$(primary)")"
refused "does not move databases" sh /old/hosts.sh --db more=/srv/app/other.db $hosts
refused "is owned by root" sh /old/hosts.sh --db etc=/etc/etc.db $hosts
python3 -m http.server 7070 >/dev/null 2>&1 & # a plain HTTP server, which hosts.sh must reject as an S3 endpoint
printf 'AWS_ACCESS_KEY_ID=x\nAWS_SECRET_ACCESS_KEY=y\nAWS_EC2_METADATA_DISABLED=true\n' >env
refused "s3://none/x" sh /old/hosts.sh --archive 's3://none/x?endpoint=http://own:7070&region=x&path-style=true' --env env $hosts
sh /old/hosts.sh --archive file:///backup/lsnode $hosts

echo "== the package was removed on one host, and on all"
ssh root@$HOST1 dpkg -r lsnode >/dev/null
set_up
ssh root@$HOST3 rpm -e lsnode
ssh root@$HOST1 dpkg -r lsnode >/dev/null
ssh root@$HOST2 dpkg -r lsnode >/dev/null
set_up
[ "$(rows "$(primary)")" = $sent ] || fail "$sent writes were answered, and there are $(rows "$(primary)")"
each 'grep -q /data/more/more.db /etc/lsnode/lsnode.yml && grep -q file:///backup/lsnode /etc/lsnode/lsnode.yml'

echo "== uninstalled as in docs/install.md, and set up again"
[ "$(primary)" = $HOST3 ] || until_true ssh root@$HOST3 lsnode switchover --data-dir /var/lib/lsnode --to host3
each 'systemctl --quiet disable --now lsnode' # stops host 3, the primary, last
ssh root@$HOST3 "lsnode release $db /data/more/more.db && rm -r /var/lib/lsnode && rpm -e lsnode"
for host in $HOST1 $HOST2; do ssh root@$host "dpkg --purge lsnode && rm -rf /var/lib/lsnode $db* /data/more" >/dev/null; done
each '! ls -d /etc/lsnode /etc/systemd/system/lsnode* 2>/dev/null | grep .'
ssh root@$HOST3 "runuser -u app -- sqlite3 $db 'INSERT INTO notes(text) VALUES(1)'" || fail "the released database can't be written to"
set_up
for host in $HOST1 $HOST2 $HOST3; do until_true has $host $((sent + 1)); done

echo "== a host leaves, and comes back"
ssh root@$HOST2 'lsnode leave --data-dir /var/lib/lsnode && dpkg -r lsnode' >/dev/null
refused "move /var/lib/lsnode away" set_up
ssh root@$HOST2 'rm -r /var/lib/lsnode'
set_up
[ "$(rows $HOST2)" = $((sent + 1)) ] || fail "host 2 has $(rows $HOST2) of $((sent + 1))"
echo "set up again and again: $sent writes, none lost"
