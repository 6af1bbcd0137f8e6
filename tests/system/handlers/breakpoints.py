"""A handler that starts the debugger."""

import pdb
import sys


class Stops:
    def plain(self, request):
        breakpoint()
        return request

    def by_pdb(self, request):
        pdb.set_trace()
        return request

    async def awaited(self, request):
        breakpoint()
        return request

    def streamed(self, request):
        breakpoint()
        yield request

    def exits(self, request):
        sys.exit(request)
