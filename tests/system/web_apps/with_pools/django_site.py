"""A Django application whose views call the function behind it."""

import atexit
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse
from django.urls import path

from balancer import Client
from tests.support.waiting import wait_until

client = Client(os.environ["CLUSTER_BIND"])


def view(request, text):
    with open(f"{request.method}s", "a") as runs:
        runs.write(f"{text}\n")
    if text == "wait":
        atexit.register(lambda: Path("last-call").write_text(client.call("bye")))
        wait_until(Path("go").exists)
    if text == "slow":
        return HttpResponse(client.call(text))
    # A call from another thread does not show that it belongs to an accepted request.
    with ThreadPoolExecutor(1) as thread:
        return HttpResponse(str(thread.submit(client.call, text).result()))


urlpatterns = [path("<text>", view)]
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], SECRET_KEY="test")
app = get_wsgi_application()
