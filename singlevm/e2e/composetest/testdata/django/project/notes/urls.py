import os

from django.conf import settings
from django.http import HttpRequest, HttpResponse
from django.urls import path
from django.views.static import serve

from .models import Note, Run


def notes(request: HttpRequest) -> HttpResponse:
    """Adds a note for a POST, and lists all with each field but the id."""
    if request.method == "POST":
        Note.objects.create(text=request.body.decode())
    rows = Note.objects.order_by("id").values_list()
    return HttpResponse(" ".join("/".join(map(str, row[1:])) for row in rows))


urlpatterns = [
    path("notes", notes),
    path("runs", lambda _: HttpResponse(str(Run.objects.count()))),
    path("release", lambda _: HttpResponse(os.environ["RELEASE"])),
    path("greeting", lambda _: HttpResponse(settings.GREETING)),
    path("dist/<path:path>", serve, {"document_root": "dist"}),
]
