# Checks that hosts.sh accepts realistic input, such as a .env file from Windows, and rejects typical
# mistakes. It then reinstalls a host and uninstalls lsnode. hosts.sh reaches the hosts by SSH aliases,
# as a user with sudo.
each 'useradd --system app; install -d -o app /srv/app
	useradd -m -p "*" admin; cp -r /root/.ssh /home/admin/; chown -R admin /home/admin
	echo "admin ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/admin'
i=0
for host in $HOST1 $HOST2 $HOST3; do
	scp -q /new/app.py root@$host:/srv/app/
	printf 'Host web%s\n HostName %s\n User admin\n' $((i += 1)) $host >>/root/.ssh/config
done
start_s3
archive='s3://archive/app?endpoint=http://own:7070&region=us-east-1&path-style=true'
credentials() {
	printf '# archive\r\nexport AWS_ACCESS_KEY_ID=lsnodetest\r\nexport AWS_SECRET_ACCESS_KEY="%s" # note\r\n' "$1"
	printf 'AWS_EC2_METADATA_DISABLED=true\r\nGREETING='\''a "b" $c \\d'\''\r\n'
}
credentials lsnodetestsecret >good.env
credentials wrongsecret >wrong.env
set_up() {
	sh /old/hosts.sh --db app=$db --user app --port 3000 --exec-on always --timing wan --archive "$archive" --env "$1" --writable /var/log/app \
		--exec-dir /srv/app --exec 'printenv GREETING >/var/log/app/greeting && exec python3 app.py' web1 web2 "${2:-web3}"
}
greets() { until_true ssh root@$1 test -s /var/log/app/greeting && [ "$(ssh root@$1 cat /var/log/app/greeting)" = 'a "b" $c \d' ] || fail "the application on $1 has the wrong environment"; }
leftovers() { each '! ls -d /etc/lsnode /etc/systemd/system/lsnode* /etc/systemd/system/*/lsnode* /var/cache/lsnode* /usr/bin/lsnode 2>/dev/null | grep .'; }

echo "== mistakes change no host"
# mistake MESSAGE COMMAND... runs a command that must fail with the message. It prints the command's
# output and how long it took.
mistake() { SECONDS=0 && refused "$@" && echo "after $SECONDS s: $output" | tee -a outputs; }
mistake "rejected the credentials" set_up wrong.env
mistake "cannot reach peer" set_up good.env web3=${HOST3%.*}.250
ssh root@$HOST3 mv /srv/app /srv/away
mistake "/srv/app" set_up good.env
ssh root@$HOST3 mv /srv/away /srv/app
leftovers

echo "== aliases, a separate replication address, and a .env file"
set_up good.env web3=host3 | tee -a outputs
status $HOST1 | grep -q "\"address\": \"$HOST2:7400\"" || fail "the alias was not resolved"
curl -fsS -d text=hello http://$HOST2/ >/dev/null
for host in $HOST1 $HOST2 $HOST3; do greets $host; done
mistake "rejected the credentials" sh /old/hosts.sh --env wrong.env web1 web2 web3

echo "== a reload and an application crash cause no failover"
before=$(epoch)
ssh root@"$(primary)" systemctl reload lsnode
until_true curl -fsS -d text=reloaded http://$HOST1/
until_true ssh root@"$(primary)" 'pid=$(lsnode status | sed -n "s/^application: running, pid \([0-9]*\).*/\1/p") && kill $pid'
until_true curl -fsS -d text=crashed http://$HOST1/
[ "$(epoch)" = "$before" ] || fail "there was a failover"

echo "== a reinstalled host copies the settings"
ssh root@$HOST2 "dpkg --purge lsnode && rm -r /var/lib/lsnode /var/log/app $db*" >/dev/null
sh /old/hosts.sh web1 web2 web3 | tee -a outputs
curl -fsS http://$HOST2/ | grep -q hello || fail "the reinstalled host does not serve the application"
greets $HOST2
each 'grep -qx "timing: wan" /etc/lsnode/lsnode.yml && grep -q s3://archive /etc/lsnode/lsnode.yml'
ssh root@$HOST3 'grep -qx "advertise: host3:7400" /etc/lsnode/lsnode.yml' || fail "host 3 lost its replication address"
three_voters() { [ "$(status $HOST1 | grep -c '"voter": true')" = 3 ] && ! status $HOST1 | grep -q '"alive": false'; }
until_true three_voters

echo "== no output or log contains a secret"
each 'journalctl --no-pager' >>outputs
grep -q 'COMMAND=' outputs || fail "sudo's log is missing"
! grep -e lsnodetestsecret -e wrongsecret -e "$(ssh root@$HOST1 cat /etc/lsnode/cluster.token)" outputs || fail "a secret was logged"

echo "== uninstall"
each 'dpkg --purge lsnode >/dev/null'
leftovers
