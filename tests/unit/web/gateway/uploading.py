"""Pass a body to the gateway's code for uploads, without a server."""

import asyncio

from balancer.web.gateway.arguments.signature import Signature

FORM = "multipart/form-data; boundary=cut"
FILE = b'Content-Disposition: form-data; name="file"; filename="a.jpg"\r\n'
FIELD = b'Content-Disposition: form-data; name="size"\r\n'
TEXT_IN = b"Content-Type: text/plain; charset=%b\r\n"
PICTURE = b"\xff\xd8" + bytes(range(256))


def payload_of(body, content_type):
    return asyncio.run(Signature().payload_of(body, content_type.encode(), b""))


def form(*parts):
    return b"".join(b"--cut\r\n%b\r\n%b\r\n" % part for part in parts) + b"--cut--\r\n"
