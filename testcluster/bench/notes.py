"""The Django site of the read-scaling benchmark. GET lists an author's newest notes, and POST adds a note."""
import os

import django
from django.conf import settings

settings.configure(
    SECRET_KEY="benchmark",
    ALLOWED_HOSTS=["*"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.middleware.common.CommonMiddleware"],
    TEMPLATES=[{"BACKEND": "django.template.backends.django.DjangoTemplates"}],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": os.environ["NOTES_DB"]}},
)
django.setup()

from django.core.wsgi import get_wsgi_application
from django.db import models
from django.http import HttpResponse
from django.template import engines
from django.urls import path


def template(paragraph):
    return engines["django"].from_string('{% for note in notes %}<p id="note-{{ note.id }}">' + paragraph + "</p>{% endfor %}")


# The number of notes and the template of each page. Filters make the costly page slow without making it huge.
PAGES = {
    "cheap": (20, template("{{ note.text }}")),
    "costly": (360, template("{{ note.text|title|truncatechars:90|urlize|linebreaksbr }}")),
}


class Note(models.Model):
    author = models.IntegerField()
    text = models.TextField()

    class Meta:
        app_label = "notes"
        db_table = "note"


def notes(request, author, page):
    if request.method == "POST":
        return HttpResponse(str(Note.objects.create(author=author, text="x" * 100).id))
    count, layout = PAGES[page]
    newest = Note.objects.filter(author=author).order_by("-id")[:count]
    return HttpResponse(f"<h1>{os.environ['NOTES_HOST']}</h1>" + layout.render({"notes": newest}))


urlpatterns = [path("notes/<int:author>/<page>", notes)]
application = get_wsgi_application()
