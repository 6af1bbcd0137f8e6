"""Find the pools that serve a request, by its route and their weights.

If several pools match a route equally well, their weights can divide its requests among them.
"""

from collections.abc import Sequence
from typing import NamedTuple

from balancer.protocol.pool_settings import APP_ROUTE, NO_ROUTE, closeness, name_in
from balancer.router.core.events import WorkerReady
from balancer.router.core.pools.functions import Functions
from balancer.router.core.pools.pool import Pool
from balancer.router.core.pools.session_affinity import Affinity, pool_of_key

ROUTES_KEPT_MAX = 1024
"""How many routes the cache of matching pools may have. Clients can send any route, so the cache
needs a limit."""
NAMED_MAX = 200
"""How many characters of a request's route, and of the list of the pools' routes, an error text
quotes at most."""


class Match(NamedTuple):
    """The pools that serve a route."""

    sharing: tuple[Pool, ...]
    """The pools that match the route most closely and have weights, by which they share its
    requests. They are sorted by weight, highest first. So the pool with the highest weight gets the
    requests of a pool that is down, and a pool with the weight 0 is asked last."""
    others: tuple[Pool, ...]
    """The other pools that serve the route, closest match first. They are asked in this order if no
    pool in ``sharing`` can answer."""

    @property
    def pools(self) -> tuple[Pool, ...]:
        return self.sharing + self.others


class Routes:
    """Maps each route to the pools that serve it.

    A pattern is a whole route, or has one ``*`` for any text, ``/`` included. A request without a
    route goes to the pools without patterns, and to the pools with the pattern NO_ROUTE. A request
    with a route goes to the pools with a matching pattern, and then to the later pools without
    patterns whose function has that name. If no pattern matches, the route is the name of a
    function or a pool (``_pools_named``). No route is ever ignored.

    A cluster may have both a web application and pools of functions. These rules then apply only to
    the pools of functions. HTTP requests for the application have the route APP_ROUTE, and go to
    the application's pools.
    """

    def __init__(self, pools: tuple[Pool, ...]) -> None:
        self._found: dict[tuple[str | None, str | None], Match] = {}
        self._turns = WeightedRoundRobin()
        self.update(pools)

    def update(self, pools: tuple[Pool, ...]) -> None:
        """Rebuild the mapping from routes to pools after the configuration has changed."""
        behind_app = tuple(pool for pool in pools if pool.settings.is_behind_app)
        self._app_pools = [pool for pool in pools if pool not in behind_app]
        self.pools = pools = behind_app or pools
        patterns = [pattern for pool in pools for pattern in pool.settings.routes]
        self.patterns = [one for one in dict.fromkeys(patterns) if one != NO_ROUTE]
        """The patterns of all pools, in the order of the pools."""
        has_weights = any(pool.settings.weight is not None for pool in pools)
        self.are_all_equal = not (self.patterns or has_weights or behind_app)
        """True if every request without a route goes to all pools in their configured order."""
        self.lacking: dict[str | None, list[tuple[Pool, str]]] = {}
        """For the name of a pool's function: the slots whose workers have other code, without that
        function. It is empty unless the workers of a pool differ, as during a reload."""
        for pool in pools:
            for slot in pool.workers:
                for name in _lacking_names(pool, slot):
                    self.lacking.setdefault(name, []).append((pool, slot))
        self._found.clear()

    def unfit_slots(self, route: str | None) -> list[str]:
        """Return the slots whose workers must not get this route, because they lack its function.
        A slot that has become a spare is left out, because its next worker will have new code."""
        return [slot for pool, slot in self.lacking.get(route, ()) if slot in pool.workers]

    def assign(
        self, route: str | None, affinity: Affinity | None = None, module: str | None = None
    ) -> tuple[Pool, ...]:
        """Return the pools that serve a new request, in the order in which to ask them.

        The pools that match the route most closely come first: an exact match, and then the pattern
        with the longest text before its ``*``. If the closest pools have weights, they take turns,
        but requests with the same session key go to the same pool. Otherwise pools that match
        equally well keep their configured order.

        ``module`` says where the function that the route names is defined, if the client knows.
        """
        match = self._match(route, module)
        if not match.sharing:
            return match.others
        if affinity is not None:
            return _starting_with(pool_of_key(affinity, match.sharing), match)
        return _starting_with(self._turns.next(match.sharing), match)

    def reassign(
        self,
        route: str | None,
        affinity: Affinity | None,
        pools: tuple[Pool, ...],
        module: str | None = None,
    ) -> tuple[Pool, ...]:
        """Return the pools that serve an open request after a change of the configuration. A
        request without a session key keeps its first pool, if that is still among the pools that
        share the route by weight."""
        match = self._match(route, module)
        if affinity is None and pools and pools[0] in match.sharing:
            return _starting_with(pools[0], match)
        return self.assign(route, affinity, module)

    def serving(self, route: str | None) -> tuple[Pool, ...]:
        """Return the pools that serve this route, those that match it most closely first."""
        return self._match(route).pools

    def names(self) -> list[str]:
        """Return the patterns, and the names of the functions and pools that have none."""
        names = [
            name
            for pool in self.pools
            if not pool.settings.routes
            for name in (*_function_names(pool), pool.name)
        ]
        return [*dict.fromkeys([*self.patterns, *names])]

    def has_name(self, name: str) -> bool | None:
        """Return whether a function, a pool or a route has exactly this name. Return None while the
        first worker that could tell is awaited."""
        if name in self.names():
            return True
        unknown = [pool for pool in self.pools if pool.functions is None]
        is_loading = any("*" in pool.settings.routes for pool in unknown)
        return None if is_loading or len(unknown) == len(self.pools) else False

    def explain(self, route: str | None, module: str | None = None) -> str:
        """Return the error text for a route that no pool serves, with the fix."""
        known = ", ".join(self.names())[:NAMED_MAX]
        served = f"the pools serve the routes {known}"
        if route is None:
            fix = "name one with route= or call.NAME(), with --route, or in a header frame"
            return f"the request names no route; {served}: {fix}"
        name = repr(route[:NAMED_MAX])
        if module and self.serving(route):
            return (
                f"the cluster's {name} is not the one from {module[:NAMED_MAX]!r}: serve that "
                f"function, or call the cluster's with function({name})"
            )
        fix = "use one of these, or give a pool that route with its option 'name' or 'routes'"
        return f"the request's route is {name}; {served}: {fix}"

    def _match(self, route: str | None, module: str | None = None) -> Match:
        match = self._found.get((route, module))
        if match is None:
            if len(self._found) >= ROUTES_KEPT_MAX:
                self._found.clear()
            match = self._found[route, module] = self._find(route, module)
        return match

    def _find(self, route: str | None, module: str | None) -> Match:
        if route == APP_ROUTE:
            return _find_match(None, self._app_pools)
        match = _find_match(route, self.pools)
        if route is None:
            return match
        plain = [pool for pool in self.pools if not pool.settings.routes]
        named = [pool for pool in plain if route in _function_names(pool)]
        if match.pools:
            later = self.pools[self.pools.index(match.pools[0]) :]
            match = Match(match.sharing, (*match.others, *[one for one in named if one in later]))
        else:
            match = _find_match(None, self._pools_named(route, plain, named))
        return _narrow_to_function(match, named, route, module) if module else match

    def _pools_named(self, name: str, plain: list[Pool], named: list[Pool]) -> list[Pool]:
        """Return those of the pools without patterns, ``plain``, that a name selects. ``named`` are
        those whose function has the name. The first rule that fits applies:

        1. A function's name selects its pools. Weights declare pools to be versions of one
           function, so it also selects the pools that share requests with them.
        2. A pool's name selects that pool. Unless it has a weight, the later pools whose function
           has the same name as its own are its fallback.
        3. Any other name selects the pools that may yet serve it: their workers read the route
           themselves, in a cluster without patterns, or have not told their functions yet.
        """
        if any(pool.settings.weight is not None for pool in named):
            return [pool for pool in plain if pool in named or pool.settings.weight is not None]
        if named:
            return named
        for place, pool in enumerate(plain):
            if pool.name == name:
                own = _function_names(pool)
                later = plain[place + 1 :] if own and pool.settings.weight is None else []
                return [pool, *[one for one in later if _function_names(one) == own]]
        return [
            pool
            for pool in plain
            if not pool.settings.handler_name
            if pool.functions is None or (pool.functions.reads_routes and not self.patterns)
        ]


def learn_functions(pool: Pool, ready: WorkerReady) -> bool:
    """Record the functions of a worker that has become ready. Return True if routes may now select
    other pools or workers."""
    slot, name = ready.worker.slot, name_in(ready.handler)
    gets_header = bool(pool.settings.header or name)  # only a worker that was pinged has a name
    names = ready.routes or ((name,) if name else ())
    reads_routes = gets_header and not ready.modules
    functions = Functions(names, ready.modules, reads_routes, ready.task_retries)
    has_changed = functions != pool.functions or bool(_lacking_names(pool, slot))
    pool.functions = pool.functions_by_slot[slot] = functions
    return has_changed or bool(_lacking_names(pool, slot))


def _lacking_names(pool: Pool, slot: str) -> set[str]:
    """Return the names of the pool's functions that this slot's worker is known to lack. The pool's
    own name stands for any version of its code."""
    functions = pool.functions_by_slot.get(slot)
    if functions is None or not functions.modules:
        return set()
    names = pool.settings.function_names if pool.settings.routes else _function_names(pool)
    return {*names} - {*functions.names, pool.name}


def _function_names(pool: Pool) -> tuple[str, ...]:
    """Return the name of the pool's handler, or else the names that its workers have told."""
    if pool.settings.handler_name:
        return (pool.settings.handler_name,)
    return pool.functions.names if pool.functions else ()


def _narrow_to_function(match: Match, named: Sequence[Pool], name: str, module: str) -> Match:
    """Return the pools for a call of the function with this name and module.

    The call begins at the pool that has this very function, or at the versions that share its
    requests by weight. If no pool is known to have it, the call goes to those that have no namesake
    of it: the configuration has given them the name, or their functions are not known.
    """

    def has_it(pool: Pool) -> bool:
        return pool.functions is not None and pool.functions.include(name, module)

    def has_namesake(pool: Pool) -> bool:
        return pool.functions is not None and pool.functions.have_namesake(name, module)

    if any(map(has_it, match.sharing)):
        return match
    for pools in match.others, named:
        for place, pool in enumerate(pools):
            if has_it(pool):
                return Match((), tuple(pools[place:]))
    is_known = all(pool.functions is not None for pool in match.sharing)
    sharing = () if is_known and any(map(has_namesake, match.sharing)) else match.sharing
    return Match(sharing, tuple(pool for pool in match.others if not has_namesake(pool)))


def _starting_with(first: Pool, match: Match) -> tuple[Pool, ...]:
    return (first, *[pool for pool in match.sharing if pool is not first], *match.others)


def _find_match(route: str | None, pools: Sequence[Pool]) -> Match:
    ranked = [(closeness(pool.settings.routes, route), pool) for pool in pools]
    best = max([rank for rank, _ in ranked], default=0)
    found = [pool for rank, pool in sorted(ranked, key=lambda pair: -pair[0]) if rank]
    sharing = [
        pool for rank, pool in ranked if rank == best > 0 and pool.settings.weight is not None
    ]
    sharing.sort(key=lambda pool: -(pool.settings.weight or 0))
    return Match(tuple(sharing), tuple(pool for pool in found if pool not in sharing))


class WeightedRoundRobin:
    """Weighted round robin among the pools that serve a route.

    This is the smooth weighted round robin of NGINX (``ngx_http_upstream_round_robin.c``): with the
    weights 3 and 1 the turns are a, a, b, a. So no pool gets a burst of requests.
    """

    def __init__(self) -> None:
        self._credits: dict[tuple[tuple[str, int], ...], list[int]] = {}

    def next(self, pools: tuple[Pool, ...]) -> Pool:
        """Return the pool that gets the next request."""
        weights = [pool.settings.weight or 0 for pool in pools]
        shares = tuple([(pool.name, weight) for pool, weight in zip(pools, weights, strict=True)])
        credits = self._credits.setdefault(shares, [0] * len(pools))
        for number, weight in enumerate(weights):
            credits[number] += weight
        first = credits.index(max(credits))
        credits[first] -= sum(weights)
        return pools[first]
