"""The views of django.sh. Each note is both a row and an uploaded file."""
import os

from django.core.files.base import ContentFile
from django.core.files.storage import default_storage
from django.db import connection
from django.http import HttpResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt


def index(request):
    return HttpResponse(os.getcwd())


def login(request):
    request.session["user"] = "alice"  # a write during a GET
    return HttpResponse()


@csrf_exempt
def article(request, name):
    with connection.cursor() as cursor:
        if request.method == "POST":
            default_storage.save(name, ContentFile(request.body))
            cursor.execute("INSERT INTO notes VALUES (%s, %s)", [name, request.body.decode()])
        cursor.execute("SELECT text FROM notes WHERE name = %s", [name])
        return HttpResponse(f"{request.session['user']} reads {cursor.fetchall()}")


urlpatterns = [path("", index), path("login", login), path("articles/<name>", article)]
