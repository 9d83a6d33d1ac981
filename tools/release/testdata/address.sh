# Measures the outage that a browser user sees with each way of addressing the cluster in
# docs/address.md. The host that serves the user is made primary. It then restarts or silently drops
# off the network, and is down for 30 s.
page=$(cat /new/address.md /new/load-balancers.md)
# snippet prints the first code block in a given language from those pages, with this network's
# addresses.
snippet() {
	printf '%s\n' "$page" | sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/p" | sed '1d;/^```/,$d' |
		sed "s/10\.0\.0\.10\b/$MOVES/g; s/10\.0\.0\.1\b/$HOST1/g; s/10\.0\.0\.2\b/$HOST2/g; s/10\.0\.0\.3\b/$HOST3/g"
}
MOVES=${HOST1%.*}.200

each 'useradd --system app; install -d -o app /srv/app'
for host in $HOST1 $HOST2 $HOST3; do scp -q /new/app.py root@$host:/srv/app/; done
sh /old/hosts.sh --db app=$db --user app --port 3000 --exec-on always --exec 'exec python3 /srv/app/app.py' $hosts >/dev/null

# Start a DNS server that resolves one name to all three hosts.
printf '%s site.test\n' $HOST1 $HOST2 $HOST3 >/root/names
dnsmasq --no-resolv --no-hosts --addn-hosts=/root/names --listen-address=127.0.0.1 --bind-interfaces --user=root
echo 'nameserver 127.0.0.1' >/etc/resolv.conf

# used prints the host to which the browser has the most connections.
used() { ss -tnpH state established | grep chromium | awk '{print $4}' | cut -d: -f1 | grep -E "^($HOST1|$HOST2|$HOST3)\$" | sort | uniq -c | sort -rn | awk 'NR==1 {print $2}' | grep .; }
# holder prints the host that holds the floating IP address.
holder() { for host in $HOST1 $HOST2 $HOST3; do ! ssh root@$host ip -4 addr | grep -q "inet $MOVES/" || echo $host; done; }
one_holder() { [ "$(holder | wc -l)" = 1 ]; }
with_primary() { one_holder && [ "$(holder)" = "$(primary)" ]; }
# lead makes a host the primary.
lead() { [ "$(primary)" = "$1" ] || ssh root@"$1" 'lsnode switchover --data-dir /var/lib/lsnode --to $(hostname)'; }
wrong=''

# measure NAME URL VICTIM LEAST MOST takes down the host that the command VICTIM prints, while a browser
# visits URL. It does so twice: by a reboot and by cutting the network. The user's longest wait must be
# at least LEAST seconds in both cases, and less than MOST seconds for the reboot.
measure() {
	for how in restarts vanishes; do
		: >/root/seen
		/new/visit "$2" 40s >>/root/seen 2>&1 &
		browser=$!
		until_true grep -q begun /root/seen
		until_true $3
		victim=$($3 | head -1)
		until_true lead "$victim"
		until_true ssh root@"$victim" lsnode setup --await
		kill -USR1 $browser || fail "the browser has ended: $(cat /root/seen)"
		until_true grep -q counting /root/seen
		case $how in
		restarts) ssh root@"$victim" 'echo 30 >/boot-takes; reboot' || true ;;
		vanishes) ssh root@"$victim" 'setsid sh -c "sleep 1; ip link set eth0 down; sleep 30; ip link set eth0 up" >/dev/null 2>&1 </dev/null &' ;;
		esac
		wait $browser || fail "$(cat /root/seen)"
		sed -n '/^counting/,$p' /root/seen | grep '^after' | head -4
		echo "$1 | $how | $(tail -1 /root/seen)"
		waited=$(sed -n '$s/.*longest wait \([0-9]*\).*/\1/p' /root/seen)
		if [ "$waited" -lt "$4" ] || { [ $how = restarts ] && [ "$waited" -ge "$5" ]; }; then wrong="$wrong; $1, $how: $waited s"; fi
		for host in $HOST1 $HOST2 $HOST3; do until_true ssh root@$host lsnode setup --await; done
	done
}

for host in $HOST1 $HOST2 $HOST3; do
	snippet keepalived | sed "/^ *$host\$/d" |
		ssh root@$host 'cat >/etc/keepalived/keepalived.conf; systemctl --quiet unmask keepalived; systemctl --quiet enable --now keepalived'
done
until_true one_holder
measure "an address that moves" http://$MOVES/ holder 0 25
until_true one_holder

each 'sed -i s,/livez,/primary, /etc/keepalived/keepalived.conf && systemctl restart keepalived'
until_true with_primary
measure "an address that moves with the primary" http://$MOVES/ holder 0 25
until_true with_primary
each 'systemctl --quiet disable --now keepalived'

# Control case: with a single host's address, the user waits for the whole outage.
measure "one host's address" http://$HOST1/ "echo $HOST1" 25 99
measure "a name with three addresses" http://site.test/ used 0 25

# A load balancer on a separate machine.
snippet haproxy >/root/haproxy.cfg
haproxy -D -p /root/haproxy.pid -f /root/haproxy.cfg
measure "a load balancer" http://127.0.0.1/ primary 0 25
kill "$(cat /root/haproxy.pid)"

# HTTPS terminated by lsnode, and then by nginx on each host.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 9 -subj /CN=site.test -addext 'subjectAltName=DNS:site.test' \
	-keyout /root/site.key -out /root/site.crt 2>/root/said || fail "$(cat /root/said)"
for host in $HOST1 $HOST2 $HOST3; do
	scp -q /root/site.crt /root/site.key root@$host:/etc/lsnode/
	ssh root@$host 'chown app /etc/lsnode/site.key; lsnode setup --https-cert /etc/lsnode/site.crt --https-key /etc/lsnode/site.key --await' >/dev/null
done
until_true curl -fsS --cacert /root/site.crt https://site.test/
measure "a name with three addresses, HTTPS by lsnode" https://site.test/ used 0 25
each 'lsnode setup --https-cert "" --https-key "" --await >/dev/null; live=/etc/letsencrypt/live/site.test; mkdir -p $live
	cp /etc/lsnode/site.crt $live/fullchain.pem; cp /etc/lsnode/site.key $live/privkey.pem'
sh /old/hosts.sh --port 8080=3000 $hosts >/dev/null
# The lines for HTTPS replace the listen line of the site's block.
page=$(sed -n '/^## HTTPS$/,$p' /new/nginx.md)
snippet nginx >/root/https.conf
page=$(cat /new/nginx.md)
for host in $HOST1 $HOST2 $HOST3; do
	snippet nginx | sed -e '/listen 80;/{r /root/https.conf' -e 'd;}' | sed 's/app.example.com/site.test/' |
		ssh root@$host 'cat >/etc/nginx/sites-available/default; systemctl --quiet unmask nginx; systemctl --quiet enable --now nginx'
done
until_true curl -fsS --cacert /root/site.crt https://site.test/
measure "a name with three addresses, HTTPS by nginx" https://site.test/ used 0 25
[ -z "$wrong" ] || fail "the user has waited too long, or not at all$wrong"
