. ./frameworks/site.sh

prepare() {
	useradd --system app
	systemctl --quiet enable --now cron
}

# Django Q stands in for django-tasks-db, and links to Debian's programs for a virtual environment.
create() {
	first_release django app
	runuser -u app -- sh -ec '
		django-admin startproject mysite .
		mkdir -p .venv/bin
		ln -s /usr/bin/python3 .venv/bin/python
		ln -s /usr/bin/gunicorn .venv/bin/
		cat >>mysite/settings.py <<-END
			ALLOWED_HOSTS = ["*"]
			INSTALLED_APPS += ["notes", "django_q"]
			ROOT_URLCONF = "notes.views"
			CACHES = {"default": {"BACKEND": "django.core.cache.backends.db.DatabaseCache", "LOCATION": "cache"}}
			CACHES["worker"] = {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}
			Q_CLUSTER = {"orm": "default", "cache": "worker", "workers": 1, "bulk": 10, "timeout": 10, "retry": 15, "log_level": "WARNING"}
		END
		python3 manage.py makemigrations notes
		python3 manage.py migrate
		python3 manage.py createcachetable' >/dev/null
	site_unit app '.venv/bin/gunicorn -b :3000 mysite.wsgi'
}

upgrade() {
	second_release
	rm -r static
	echo '    author = models.TextField(null=True)' >>notes/models.py
	cat >notes/migrations/0002_author.py <<-END
		from django.db import migrations, models

		class Migration(migrations.Migration):
		    dependencies = [("notes", "0001_initial")]
		    operations = [migrations.AddField("note", "author", models.TextField(null=True))]
	END
}
