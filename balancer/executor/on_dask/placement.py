"""Choose the machines on which a call of an Executor may run.

Dask cannot be told to avoid a machine, only to use the others. So a call that must avoid one is
restricted to a list of machines, and is submitted again if that list changes while it waits.

This module does no I/O, and ``dask_manager.py`` carries out its decisions.
"""

from dataclasses import dataclass, field
from typing import Any

from balancer.executor.on_dask.annotations import NO_ANNOTATIONS, Annotations

NOWHERE = frozenset({"a-fit-machine"})
"""A name that no machine has. A call that is restricted to it waits, and Dask's autoscaling sees
that call."""


@dataclass
class Placement:
    """What an Executor knows of the machines, by their addresses."""

    present: dict[str, dict[str, Any]] = field(default_factory=dict)
    """The scheduler's description of each machine, as of the latest check."""
    unfit: set[str] = field(default_factory=set)
    """The machines that cannot start workers."""
    suspects: set[str] = field(default_factory=set)
    """The machines whose latest call has crashed or timed out."""
    proven: set[str] = field(default_factory=set)
    """The needs of the calls that have returned or raised. So workers can start on some machine
    that meets them."""

    def record_run(self, annotations: Annotations) -> None:
        self.proven |= {_needs(annotations), _needs(NO_ANNOTATIONS)}

    def choose(self, annotations: Annotations, avoided: str = "") -> frozenset[str]:
        """Return the machines to which a call is restricted. For a last retry, ``avoided`` is the
        machine of the earlier attempts. It is chosen only if no other takes calls now. The result
        is empty if there is no machine to avoid, or if none satisfies the annotations. If only
        unfit ones do, it is NOWHERE, or empty before a call with these needs has run."""
        if not avoided and self.unfit.isdisjoint(self.present):
            return frozenset()
        present = self.present
        allowed = {one for one in present if _satisfies(one, present[one], annotations.values)}
        fit = frozenset(allowed - self.unfit)
        if avoided:
            others = (fit - {avoided}) & {one for one in fit if present[one]["status"] == "running"}
            return others - self.suspects or others or self.choose(annotations)
        return NOWHERE if allowed and not fit and _needs(annotations) in self.proven else fit


def _needs(annotations: Annotations) -> str:
    return repr([annotations.values.get(kind) for kind in ("resources", "workers")])


def _satisfies(address: str, machine: dict[str, Any], annotations: dict[str, Any]) -> bool:
    """Return True if the annotations ``workers`` and ``resources`` allow this machine."""
    named = annotations.get("workers") or ()
    if named and not annotations.get("allow_other_workers"):
        names = {address, address.partition("://")[2], machine["name"], machine["host"]}
        if names.isdisjoint([named] if isinstance(named, str) else named):
            return False
    has, needs = machine["resources"], annotations.get("resources") or {}
    return all(name in has and has[name] >= amount for name, amount in needs.items())
