"""Pass a body to the worker's code for uploads, without a server."""

from balancer.protocol.bodies.http_call import HttpCall
from balancer.worker.contract.contract import Contract, Outside

FORM = "multipart/form-data; boundary=cut"
FILE = b'Content-Disposition: form-data; name="file"; filename="a.jpg"\r\n'
FIELD = b'Content-Disposition: form-data; name="size"\r\n'
TEXT_IN = b"Content-Type: text/plain; charset=%b\r\n"
PICTURE = b"\xff\xd8" + bytes(range(256))


def payload_of(body, content_type):
    """Return what a function without annotations gets."""
    contract = Contract(lambda request: None, is_batch=False, has_chunks=False)
    call = HttpCall(content_type.encode(), b"", memoryview(body))
    return contract.item_from(Outside(call, is_http=True))


def form(*parts):
    return b"".join(b"--cut\r\n%b\r\n%b\r\n" % part for part in parts) + b"--cut--\r\n"
