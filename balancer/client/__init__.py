"""Python clients of a cluster: ``Client``, ``AsyncClient`` and a command line."""

from typing import TYPE_CHECKING, Any

from balancer.process.supported_systems import refuse_windows

if TYPE_CHECKING:
    from balancer.client.async_client import AsyncClient
    from balancer.client.client import Client

__all__ = ["AsyncClient", "Client"]

refuse_windows()


def __getattr__(name: str) -> Any:
    # Import on demand: asyncio takes longer to load than all the rest, and few programs need it.
    if name == "AsyncClient":
        from balancer.client.async_client import AsyncClient

        return AsyncClient
    if name == "Client":
        from balancer.client.client import Client

        return Client
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
