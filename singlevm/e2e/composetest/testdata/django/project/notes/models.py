from django.db import models
from django.db.models.signals import post_migrate


class Run(models.Model):
    """A run of `manage.py migrate`, even one without new migrations."""


post_migrate.connect(lambda **_: Run.objects.create(), weak=False)


# The test appends fields to this class.
class Note(models.Model):
    text = models.TextField()
