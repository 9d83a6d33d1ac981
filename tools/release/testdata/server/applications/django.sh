# A Django site with nginx, a socket unit, uploads and a timer, at the paths of docs/examples/new-host.sh.
# That script prepares all hosts but the first.
prepare() {
	useradd --system app
	install -d -o app -g app /srv/app /srv/app/uploads
}

create() {
	mkdir -p /opt/app/v1 /opt/app/static
	cd /opt/app/v1
	django-admin startproject mysite .
	cp /opt/test/applications/django_urls.py mysite/urls.py
	cat >>mysite/settings.py <<-END
		import os
		SECRET_KEY = os.environ["SECRET_KEY"]
		DEBUG = False
		ALLOWED_HOSTS = ["*"]
		DATABASES["default"]["NAME"] = "/srv/app/app.db"
		MEDIA_ROOT = "/srv/app/uploads"
	END
	echo 'body {}' >/opt/app/static/site.css
	echo "SECRET_KEY=$PASSWORD" >/etc/app.env
	SECRET_KEY=$PASSWORD runuser -u app -- python3 manage.py migrate >/dev/null
	runuser -u app -- sqlite3 /srv/app/app.db 'CREATE TABLE notes (name, text)'

	cd /etc/systemd/system
	printf '[Socket]\nListenStream=/run/gunicorn.sock\n[Install]\nWantedBy=sockets.target\n' >gunicorn.socket
	cat >gunicorn.service <<-END
		[Unit]
		Requires=gunicorn.socket
		[Service]
		User=app
		WorkingDirectory=/opt/app/v1
		EnvironmentFile=/etc/app.env
		ExecStart=/usr/bin/gunicorn mysite.wsgi
		[Install]
		WantedBy=multi-user.target
	END
	printf '[Timer]\nOnCalendar=daily\n[Install]\nWantedBy=timers.target\n' >cleanup.timer
	cat >cleanup.service <<-END
		[Service]
		Type=oneshot
		User=app
		WorkingDirectory=/opt/app/v1
		EnvironmentFile=/etc/app.env
		ExecStartPre=/usr/bin/touch /tmp/job-started
		ExecStart=/usr/bin/python3 manage.py clearsessions
	END
	cat >/etc/nginx/sites-available/default <<-END
		server {
			listen 80;
			location /static/ { root /opt/app; }
			location /uploads/ { root /srv/app; }
			location / { include proxy_params; proxy_pass http://unix:/run/gunicorn.sock; }
		}
	END
	systemctl --quiet enable --now nginx cleanup.timer
}
