"""A Django application whose async view calls a cluster through the client of its module.

Under WSGI, Django runs the view in a new event loop for each request.
"""

import asyncio
import json
import os

from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.http import JsonResponse
from django.urls import path

from balancer import AsyncClient

client = AsyncClient(os.environ["JOBS_ADDRESS"])
if os.environ["CALLS_AT_IMPORT"]:
    asyncio.run(client.call({}))


async def forward(request):
    return JsonResponse(await client.call(json.loads(request.body)))


urlpatterns = [path("", forward)]
settings.configure(ROOT_URLCONF=__name__, DEBUG_PROPAGATE_EXCEPTIONS=True)
application = get_wsgi_application()
