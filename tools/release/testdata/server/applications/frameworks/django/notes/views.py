import os

from django.core.cache import cache
from django.db import connection
from django.http import HttpResponse, HttpResponseForbidden
from django.urls import path
from django.views.decorators.csrf import csrf_exempt
from django_q.tasks import async_task

from notes.models import Note, Result


def finish(name):
    Result.objects.create(name=name)


def index(request):
    columns = connection.introspection.get_table_description(connection.cursor(), "notes_note")
    return HttpResponse(" ".join([os.getcwd()] + [column.name for column in columns]))


@csrf_exempt
def login(request):
    request.session["user"] = "alice"
    return HttpResponse()


@csrf_exempt
def article(request, name):
    if "user" not in request.session:
        return HttpResponseForbidden()
    if request.method == "POST":
        Note.objects.create(name=name, text=request.body.decode())
        async_task(finish, name)
    return HttpResponse(Note.objects.get(name=name).text)


urlpatterns = [
    path("", index),
    path("login", login),
    path("articles/<name>", article),
    path("articles/cached/<key>", lambda request, key: HttpResponse(cache.get_or_set(key, key))),
    path("finished", lambda request: HttpResponse(" ".join(Result.objects.values_list("name", flat=True)))),
]
