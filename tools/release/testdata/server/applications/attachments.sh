# ntfy with attachments, and with the user and paths of docs/uploads.md.
prepare() {
	unit app '/usr/bin/ntfy serve'
	install -d -o app /srv/app/uploads
}

create() {
	cat >/etc/ntfy/server.yml <<-END
		base-url: http://app.example.com
		listen-http: :3000
		cache-file: /srv/app/app.db
		attachment-cache-dir: /srv/app/uploads
		visitor-request-limit-burst: 100000
	END
}
