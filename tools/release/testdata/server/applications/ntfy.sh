prepare() {
	install -d -o _ntfy -g _ntfy /var/lib/ntfy /var/cache/ntfy
	systemctl --quiet enable --now nginx
}

create() {
	cat >/etc/ntfy/server.yml <<-END
		listen-http: 127.0.0.1:3000
		behind-proxy: true
		cache-file: /var/cache/ntfy/cache.db
		auth-file: /var/lib/ntfy/user.db
		auth-default-access: deny-all
		visitor-request-limit-burst: 100000
	END
	runuser -u _ntfy -- touch /var/lib/ntfy/user.db
	NTFY_PASSWORD=$PASSWORD runuser -u _ntfy -- ntfy user add --role admin alice
	# Without a tier, concurrent requests from one address share their login, and occasionally get status 403.
	runuser -u _ntfy -- ntfy tier add --message-limit 1000000 members
	runuser -u _ntfy -- ntfy user change-tier alice members
	echo 'server { listen 80; location / { proxy_pass http://127.0.0.1:3000; } }' >/etc/nginx/sites-available/default
	systemctl restart nginx
}
