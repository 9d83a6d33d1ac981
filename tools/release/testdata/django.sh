# Runs the first two shell blocks of docs/install.md. The first sets up lsnode for a Django application
# whose database exists on one host. The second deploys a release with a migration, here under load.
block() { awk -v n="$1" '/^```/ { inside = $0 == "```shell" && ++seen == n; next } inside' /new/install.md; }
mkdir dist && cp /old/hosts.sh /old/*.deb dist
i=0
for host in $HOST1 $HOST2 $HOST3; do printf 'Host web%s\n HostName %s\n' $((i += 1)) $host >>/root/.ssh/config; done

mkdir v1 && cd v1
django-admin startproject mysite .
python3 manage.py startapp notes
cat >>mysite/settings.py <<'END'
import logging, os
SECRET_KEY = os.environ.get("SECRET_KEY", "development")
ALLOWED_HOSTS = ["*"]
INSTALLED_APPS += ["notes"]
if "DATABASE" in os.environ:
    DATABASES["default"]["NAME"] = os.environ["DATABASE"]
    logging.basicConfig(filename="/var/log/app/app.log")
END
cat >notes/models.py <<'END'
from django.db import models
class Note(models.Model):
    text = models.TextField()
END
cat >mysite/urls.py <<'END'
from django.http import HttpResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
from notes.models import Note
@csrf_exempt
def page(request):
    if request.method == "POST":
        Note.objects.create(text=request.POST["text"])
    return HttpResponse("version 1: " + Note.objects.first().text)
urlpatterns = [path("", page)]
END
python3 manage.py makemigrations -v 0 && python3 manage.py migrate -v 0
sqlite3 db.sqlite3 "INSERT INTO notes_note (text) VALUES ('existing')"
mv db.sqlite3 .. && cd .. && cp -r v1 v2
echo '    author = models.TextField(null=True)' >>v2/notes/models.py
sed -i 's/version 1/version 2/' v2/mysite/urls.py
python3 v2/manage.py makemigrations -v 0
printf 'export SECRET_KEY="not#a secret"\nexport DATABASE=%s\n' $db >production.env
each 'useradd --system app; mkdir /opt/app'
for host in $HOST1 $HOST2 $HOST3; do scp -qr v1 v2 root@$host:/opt/app/; done
ssh web1 "install -d -o app /srv/app && cat >$db && chown app $db" <db.sqlite3
serves() { for host in $HOST1 $HOST2 $HOST3; do [ "$(curl -sS http://$host/)" = "$1" ] || fail "$host does not serve '$1'"; done; }

eval "$(block 1)" || fail "the adoption failed"
serves "version 1: existing"

start_load
eval "$(block 2)" || fail "the deploy failed"
stop_load notes_note
serves "version 2: existing"

echo "== a restart in place, and a deploy of the previous release"
start_load
ssh web2 lsnode restart-app || fail "the restart failed"
sh dist/hosts.sh --exec-dir /opt/app/v1 web1 web2 web3 || fail "the deploy failed"
stop_load notes_note
serves "version 1: existing"
