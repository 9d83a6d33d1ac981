prepare() { install -d -o pdns -g pdns /var/lib/powerdns; }

create() {
	cat >/etc/powerdns/pdns.d/site.conf <<-END
		launch+=gsqlite3
		gsqlite3-database=/var/lib/powerdns/pdns.sqlite3
		api=yes
		api-key=$PASSWORD
		webserver-address=0.0.0.0
		webserver-port=3000
		webserver-allow-from=127.0.0.1,10.0.0.0/24
	END
	runuser -u pdns -- sqlite3 /var/lib/powerdns/pdns.sqlite3 </usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql
	runuser -u pdns -- pdnsutil create-zone example.com ns.example.com
}
