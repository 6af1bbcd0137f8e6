"""A Django site that tells what it knows of a request. The proxy forbids its view ``admin``."""

import os
import time

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, JsonResponse
from django.templatetags.static import static
from django.urls import path, reverse


def home(request):
    # Django puts the prefix of a process's first request into all its static URLs.
    links = [request.build_absolute_uri(reverse("home")), static("shop.js")]
    return JsonResponse({"client": request.META["REMOTE_ADDR"], "links": links})


def hold(request):
    with open("holders", "a") as holders:
        print(os.getpid(), file=holders)
    while not os.path.exists("release"):
        time.sleep(0.01)
    return HttpResponse(str(os.getpid()))


settings.configure(
    ROOT_URLCONF=__name__, ALLOWED_HOSTS=["shop.example.org"], SECRET_KEY="x", STATIC_URL="static/"
)
urlpatterns = [
    path("", home, name="home"),
    path("hold", hold),
    path("admin", lambda request: HttpResponse("secret")),
]
wsgi, asgi = get_wsgi_application(), get_asgi_application()
