prepare() {
	unit trac '/usr/bin/tracd --single-env --port 3000 --basic-auth project,htpasswd,trac $TRAC_ENV' Environment=TRAC_ENV=project
}

create() {
	cd /srv/trac
	runuser -u trac -- trac-admin project initenv Project sqlite:db/trac.db >/dev/null
	runuser -u trac -- sqlite3 project/db/trac.db "UPDATE permission SET username = 'authenticated'"
	echo "alice:{SHA}$(printf %s "$PASSWORD" | sha1sum | cut -c 1-40 | tr a-f A-F | basenc --base16 -d | base64)" >htpasswd
}
