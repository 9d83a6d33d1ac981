prepare() {
	install -d -o www-data -g www-data /srv/wiki
	ln -s /var/lib/mediawiki /var/www/app
	systemctl --quiet enable --now nginx "$(basename /usr/lib/systemd/system/php*-fpm.service)"
}

create() {
	runuser -u www-data -- php /usr/share/mediawiki/maintenance/run.php install --dbtype sqlite --dbpath /srv/wiki --dbname wiki \
		--server http://app.example.com --scriptpath '' --skins MonoBook --confpath /srv/wiki --pass "$PASSWORD" Wiki alice >/dev/null
	mv /srv/wiki/LocalSettings.php /etc/mediawiki
	cat >/etc/nginx/sites-available/default <<-'END'
		server {
			listen 80;
			client_max_body_size 100m;
			root /var/www/app;
			index index.php;
			location ~ \.php(/|$) {
				include snippets/fastcgi-php.conf;
				fastcgi_pass unix:/run/php/php-fpm.sock;
			}
		}
	END
	systemctl restart nginx
}
