# Follows the README's section on one server. The variables setup, health, restore, export and recover hold its commands.
on() { ssh root@$1 "$2" || fail "$1: $2"; }
query() { on $1 "runuser -u app -- sqlite3 -cmd '.timeout 5000' $db '$2'"; }
prepare() {
	scp -q /old/*.deb root@$1:
	on $1 'dpkg -i *.deb && useradd app && install -d -o app -g app /srv/app'
}
start_s3
s3=$!

echo "== the service"
prepare $HOST1
printf 'AWS_ACCESS_KEY_ID=lsnodetest\nAWS_SECRET_ACCESS_KEY=lsnodetestsecret\n' | on $HOST1 'cat >credentials'
query $HOST1 'CREATE TABLE notes (n); INSERT INTO notes VALUES (1)'
on $HOST1 "$setup"
on $HOST1 "$health"
on $HOST1 'systemctl is-enabled lsnode && [ "$(ps -o user= -p $(systemctl show -P MainPID lsnode))" = app ]'
query $HOST1 'INSERT INTO notes VALUES (2)'
on $HOST1 'lsnode sync --archived app'
on $HOST1 "$export"
scp -q root@$HOST1:site.json .

echo "== a restore"
on $HOST1 "$restore"
[ "$(on $HOST1 'sqlite3 copy.db "SELECT sum(n) FROM notes"')" = 3 ] || fail "the restored file lacks a row"

echo "== a new server"
on $HOST1 'systemctl disable --now lsnode'
prepare $HOST2
scp -q site.json root@$HOST2:
on $HOST2 "$recover"
on $HOST2 "$health"
[ "$(query $HOST2 'INSERT INTO notes VALUES (4); SELECT sum(n) FROM notes')" = 7 ] || fail "the recovery lacks a row"

echo "== the check fails without the archive"
kill $s3
query $HOST2 'INSERT INTO notes VALUES (8)'
until_true ssh root@$HOST2 '! lsnode health --cluster'
