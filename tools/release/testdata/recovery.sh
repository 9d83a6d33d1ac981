# Continues the tutorial with a rollback past a migration, and then with the loss of all hosts.
# After each, the site must work and every migration must be applied exactly once.
start='lsnode once --id prices-in-cents -- python3 app.py migrate.sql && exec python3 app.py'
query() { ssh root@$1 "runuser -u app -- sqlite3 $db \"$2\""; }
shows() { curl -fsS -m 10 http://$1/ | grep -qF "<p>$2</p>"; }
# works NOTE writes a note, and checks each host's page and migrations, and the job worker.
works() {
	curl -fsS -m 30 -o /dev/null -d text=$1 http://$HOST2/ || fail "$1: cannot write"
	for host in $HOST1 $HOST2 $HOST3; do
		until_true shows $host $1
		got=$(query $host "SELECT (SELECT count(*) FROM pragma_table_info('notes') WHERE name = 'author'), * FROM prices")
		[ "$got" = '1|500' ] || fail "$1: $host has '$got' instead of the column from v2 and one price in cents"
	done
	until_true worker_is_on_primary
	until_true has_author $1
}

echo "== a release that changes only code, with the tutorial's command"
cp -r v2 v2.1
sed -i s/Save/Send/ v2.1/app.py
for host in $HOSTS; do scp -qr v2.1 $host:/srv/app/; done
sh dist/hosts.sh --exec-dir /srv/app/v2.1 $HOSTS >deployed 2>&1 || fail "the migration ran again: $(cat deployed)"

echo "== a migration that must not be repeated"
mkdir v4
cp v2/* v4
sed -i 's/SELECT text FROM notes/SELECT text FROM notes, prices/' v4/app.py # shows no notes without the migration
cat >v4/migrate.sql <<'END'
CREATE TABLE IF NOT EXISTS prices AS SELECT 5 AS price;
UPDATE prices SET price = price * 100;
END
cp -r v4 v5
sed -i s/Save/Store/ v5/app.py
for host in $HOSTS; do scp -qr v4 v5 $host:/srv/app/; done
sh dist/hosts.sh --exec-dir /srv/app/v4 --exec "$start" $HOSTS >deployed 2>&1 || fail "$(cat deployed)"
! grep -e --every-deploy deployed || fail "a release with a new migration caused a warning"
works migrated
undo=$(ssh root@"$(primary)" journalctl -u lsnode -o cat | grep -o 'lsnode rollback app --txid [0-9]*' | tail -1)

echo "== a release that changes only code"
sh dist/hosts.sh --exec-dir /srv/app/v5 $HOSTS >deployed 2>&1 || fail "$(cat deployed)"
curl -fsS http://$HOST1/ | grep -q Store || fail "the new code does not run"
works code-only

echo "== $undo"
ssh root@$HOST3 "$undo --yes --no-restart" >undone 2>&1 || fail "$(cat undone)"
grep 'undoes the migration "python3 app.py migrate.sql"' undone || fail "the migration is not named: $(cat undone)"
[ "$(query "$(primary)" "SELECT count(*) FROM sqlite_master WHERE name = 'prices'")" = 0 ] || fail "the migration was not undone"
ssh root@$HOST1 lsnode restart-app || fail "the application does not restart after the rollback"
works rolled-back

echo "== all hosts are lost"
ssh root@"$(primary)" lsnode sync app --archived || fail "the database is not archived"
each 'systemctl kill --signal=STOP lsnode'
each 'systemctl kill --signal=KILL lsnode; systemctl stop lsnode'
each "rm -r /var/lib/lsnode $db* && dpkg --purge lsnode >/dev/null && rm -rf /etc/lsnode"
sh dist/hosts.sh --token "$(cat cluster.token)" --archive "$ARCHIVE" --env credentials \
	--db app=$db --user app --port 3000 --exec-on always --exec-dir /srv/app/v5 --exec "$start" \
	--exec-primary 'exec python3 worker.py' $HOSTS || fail "the recovery failed"
until_true shows $HOST3 rolled-back
works recovered
