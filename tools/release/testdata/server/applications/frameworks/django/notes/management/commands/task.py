from pathlib import Path

from django.core.management import BaseCommand

from notes.views import finish


class Command(BaseCommand):
    def handle(self, **options):
        Path("/tmp/task-started").touch()
        finish("task")
