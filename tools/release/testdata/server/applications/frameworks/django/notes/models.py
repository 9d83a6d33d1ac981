from django.db import models


class Result(models.Model):
    name = models.TextField()


class Note(models.Model):
    name = models.TextField()
    text = models.TextField()
