"""A simulated cluster around the real core, in virtual time, which searches for broken promises.

The core (``balancer/router/core``) takes events and returns actions. The simulation plays
everything else: clients, workers, the launcher, and their faults. One such cluster is a *world*. A
seed decides all that happens in a world, so every failure can be replayed.

A *step* is one call of the core. Either the core gets an event, or it is asked to handle the timers
that are due; the second kind of step is written as the event None. After each step, the checks
compare the core's actions with a model that is kept from the events and actions alone. A check that
fails raises ``Violation``. The promises P1 to P12 that it names are those of
``balancer/docs/reference/guarantees.md``.

Read in this order:

- ``simulator.py`` has the main loop, which connects a world, the core and the checks.
- ``tape.py`` makes and records every random decision.
- ``worlds/`` has the clients, workers, launcher and faults. Begin with ``scenario.py``. The worlds
  of ``items.py`` and ``views.py`` need no model: they judge by what a user sees.
- ``resends/`` has worlds of that sort in which connections are cut and the balancer restarts.
- ``records/`` has the model of what the core should know. Begin with ``records.py``.
- ``checks/`` has the rules. Begin with ``checkers.py``.
- ``situations/`` names rare situations, to show that the seeds reach them.
- ``campaign.py`` plays many seeds, ``shrinking.py`` shortens a failure, and ``report.py`` describes
  it.

``harm.py``, ``fault_harm.py`` and ``item_harm.py`` are separate from all this. They play whole
loads, and count the requests that are lost.

``python -m tests.faults.simulation --seed 7`` plays the seed 7 and prints what happened.
"""
