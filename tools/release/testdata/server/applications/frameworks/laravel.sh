. ./frameworks/site.sh

prepare() {
	systemctl --quiet enable --now cron nginx "$(basename /usr/lib/systemd/system/php*-fpm.service)"
}

create() {
	first_release laravel www-data
	runuser -u www-data -- sh -ec '
		mkdir -p app bootstrap/cache storage/logs
		printf "APP_KEY=%s\nSESSION_DRIVER=database\n" "$(openssl rand -hex 16)" >.env
		touch database/database.sqlite
		php artisan migrate --force' >/dev/null
	site_unit www-data 'php artisan queue:work'
	cat >/etc/nginx/sites-available/default <<-'END'
		server {
			listen 80;
			root /opt/app/v1/public;
			location / { try_files $uri /index.php?$query_string; }
			location ~ \.php$ {
				include snippets/fastcgi-php.conf;
				fastcgi_pass unix:/run/php/php-fpm.sock;
			}
		}
	END
	systemctl restart nginx
}

upgrade() {
	second_release
	rm .env
	cat >database/migrations/2_add_author.php <<-'END'
		<?php
		return new class extends Illuminate\Database\Migrations\Migration {
		    public function up() { app('db')->statement('ALTER TABLE notes ADD COLUMN author'); }
		};
	END
}
